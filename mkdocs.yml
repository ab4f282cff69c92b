site_name: meshkit-chaos
site_description: Chaos testing for clustered systems
strict: true
hooks: [scripts/docs/site_hooks.py]
validation:
  omitted_files: warn
  anchors: warn
  unrecognized_links: warn

theme:
  name: readthedocs
  highlightjs: false # it would be loaded from another host

markdown_extensions:
  - toc: {permalink: true}

nav:
  - Get started: [index.md, start/install.md, start/first-verdict.md, start/own-system.md, start/nightly.md, start/gate.md, start/troubleshooting.md]
  - Describe your system: [systems/environments.md, systems/compose-quickstart.md, systems/containers.md, systems/kubernetes.md, systems/binaries.md]
  - Write experiments: [experiments/scenarios.md, experiments/faults.md, experiments/network.md, experiments/request-faults.md, experiments/upgrades.md]
  - Measure: [measure/measuring.md, measure/queries.md, measure/prometheus.md, measure/consistency.md, measure/request-load.md, measure/verdicts.md]
  - Automate: [automate/project-file.md, automate/ci.md, automate/ci-azure.md, automate/ci-gitlab.md, automate/ci-other.md, automate/ci-jobs.md, automate/ci-check.md, automate/gate.md, automate/history.md, automate/operating.md]
  - Follow up: [follow-up/notifications.md, follow-up/channels.md, follow-up/dashboard.md, follow-up/bisect.md]
  - Use it from Python: [python/python-api.md, python/plugins.md]
  - Reference:
      - reference/cli.md
      - reference/exit-codes.md
      - reference/grammar.md
      - reference/faults.md
      - reference/rules.md
      - reference/pipeline-rules.md
      - reference/promql.md
      - reference/project.md
      - reference/gate.md
      - reference/notify.md
      - reference/environments.md
      - reference/evaluation.md
      - reference/gate-rules.md
      - reference/overrides.md
      - reference/release-comparison.md
      - reference/notification-rules.md
      - reference/metrics.md
      - reference/journal.md
      - reference/python.md
  - Background: [background/glossary.md, background/accuracy.md, background/design-choices.md, background/compatibility.md]
  - Development: [development/testing.md, development/extending.md]
