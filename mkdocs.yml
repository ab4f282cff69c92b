site_name: meshkit-chaos
site_description: Chaos testing for clustered systems
strict: true
hooks: [docs/site_hooks.py]
exclude_docs: "*.py"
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
  - Get started: [index.md, tutorial.md, troubleshooting.md]
  - Describe your system: [environments.md, compose-quickstart.md, containers.md, kubernetes.md, binaries.md]
  - Write experiments: [scenarios.md, faults.md, network.md, request-faults.md, upgrades.md]
  - Measure: [measuring.md, queries.md, prometheus.md, consistency.md, request-load.md, verdicts.md]
  - Automate: [project-file.md, ci.md, ci-azure.md, ci-gitlab.md, ci-other.md, ci-jobs.md, ci-check.md, gate.md, history.md, operating.md]
  - Follow up: [notifications.md, channels.md, dashboard.md, bisect.md]
  - Use it from Python: [python-api.md, plugins.md]
  - Reference:
      - reference/cli.md
      - reference/exit-codes.md
      - reference/grammar.md
      - reference/faults.md
      - reference/rules.md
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
      - reference/journal.md
      - reference/python.md
  - Background: [glossary.md, accuracy.md, design-choices.md, compatibility.md]
