trigger: none
pr: none
schedules:
  # Scheduled runs can be delayed or skipped. Set `nightly:` in the gate policy to detect a missing run.
  - cron: "17 2 * * *"
    displayName: nightly
    branches:
      include: [main]
    always: "true"

variables:
  # Where the history is stored: a branch of this repository, or an S3 bucket (s3://…).
  chaosHistory: "git:$(Build.Repository.Uri)#chaos-history"
  # Increases by one with each nightly run, so that each run uses different injection offsets.
  chaosNight: $[counter('nights', 1)]

jobs:
  - job: chaos_1
    displayName: chaos etcd-lab.yaml 1/3
    pool:
      vmImage: ubuntu-24.04
    timeoutInMinutes: "60"
    cancelTimeoutInMinutes: "5"
    steps:
      - template: chaos-run-steps.yml
        parameters:
          environment: "etcd-lab.yaml"
          shard: "1/3"
          night: $(chaosNight)
          trigger: nightly
          artifact: chaos-results-1
  - job: chaos_2
    displayName: chaos etcd-lab.yaml 2/3
    pool:
      vmImage: ubuntu-24.04
    timeoutInMinutes: "60"
    cancelTimeoutInMinutes: "5"
    steps:
      - template: chaos-run-steps.yml
        parameters:
          environment: "etcd-lab.yaml"
          shard: "2/3"
          night: $(chaosNight)
          trigger: nightly
          artifact: chaos-results-2
  - job: chaos_3
    displayName: chaos etcd-lab.yaml 3/3
    pool:
      vmImage: ubuntu-24.04
    timeoutInMinutes: "60"
    cancelTimeoutInMinutes: "5"
    steps:
      - template: chaos-run-steps.yml
        parameters:
          environment: "etcd-lab.yaml"
          shard: "3/3"
          night: $(chaosNight)
          trigger: nightly
          artifact: chaos-results-3
  - job: chaos_4
    displayName: chaos staging/mesh.yaml 1/3
    pool:
      vmImage: ubuntu-24.04
    timeoutInMinutes: "60"
    cancelTimeoutInMinutes: "5"
    steps:
      - template: chaos-run-steps.yml
        parameters:
          environment: "staging/mesh.yaml"
          shard: "1/3"
          night: $(chaosNight)
          trigger: nightly
          artifact: chaos-results-4
  - job: chaos_5
    displayName: chaos staging/mesh.yaml 2/3
    pool:
      vmImage: ubuntu-24.04
    timeoutInMinutes: "60"
    cancelTimeoutInMinutes: "5"
    steps:
      - template: chaos-run-steps.yml
        parameters:
          environment: "staging/mesh.yaml"
          shard: "2/3"
          night: $(chaosNight)
          trigger: nightly
          artifact: chaos-results-5
  - job: chaos_6
    displayName: chaos staging/mesh.yaml 3/3
    pool:
      vmImage: ubuntu-24.04
    timeoutInMinutes: "60"
    cancelTimeoutInMinutes: "5"
    steps:
      - template: chaos-run-steps.yml
        parameters:
          environment: "staging/mesh.yaml"
          shard: "3/3"
          night: $(chaosNight)
          trigger: nightly
          artifact: chaos-results-6

  - job: history
    dependsOn:
      - chaos_1
      - chaos_2
      - chaos_3
      - chaos_4
      - chaos_5
      - chaos_6
    condition: always()
    pool:
      vmImage: ubuntu-24.04
    timeoutInMinutes: "15"
    steps:
      - template: chaos-setup.yml
      - task: DownloadPipelineArtifact@2
        inputs:
          itemPattern: chaos-results-*/**
          targetPath: $(Pipeline.Workspace)/collected
      - bash: |
          set -euo pipefail
          # Pass the token to git in environment variables, to keep it out of command lines and files.
          export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="http.$SYSTEM_COLLECTIONURI.extraheader"
          export GIT_CONFIG_VALUE_0="AUTHORIZATION: bearer $TOKEN" # Sent only to repositories of this organisation.
          code=0
          meshkit-chaos history import "$COLLECTED"/* --history chaos-history || code=$?
          meshkit-chaos history push "$REMOTE" --history chaos-history # Push even if some results failed to import.
          exit "$code"
        displayName: Add the runs to the history
        env:
          COLLECTED: $(Pipeline.Workspace)/collected
          REMOTE: $(chaosHistory)
          TOKEN: $(System.AccessToken)
          GIT_AUTHOR_NAME: chaos
          GIT_AUTHOR_EMAIL: chaos@localhost.invalid
          GIT_COMMITTER_NAME: chaos
          GIT_COMMITTER_EMAIL: chaos@localhost.invalid

  - job: gate
    dependsOn: history
    condition: always()
    pool:
      vmImage: ubuntu-24.04
    timeoutInMinutes: "15"
    steps:
      - template: chaos-setup.yml
        parameters:
          fetchDepth: "0"
      - bash: |
          set -euo pipefail
          # Pass the token to git in environment variables, to keep it out of command lines and files.
          export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="http.$SYSTEM_COLLECTIONURI.extraheader"
          export GIT_CONFIG_VALUE_0="AUTHORIZATION: bearer $TOKEN" # Sent only to repositories of this organisation.
          meshkit-chaos history pull "$REMOTE" --history chaos-history
          meshkit-chaos gate check --policy chaos-gate.yaml --policy-ref origin/main \
            --overrides-ref origin/main --history chaos-history \
            --subject commit="$BUILD_SOURCEVERSION" --format markdown --log chaos-gate-log.jsonl | tee chaos-gate.md
        displayName: Check the release gate
        env:
          REMOTE: $(chaosHistory)
          TOKEN: $(System.AccessToken)
      - bash: |
          set -euo pipefail
          test -s chaos-gate.md
          echo "##vso[task.uploadsummary]$PWD/chaos-gate.md"
        displayName: Publish the gate decision
        condition: always()
      - publish: chaos-gate-log.jsonl
        artifact: chaos-gate-$(System.StageAttempt)-$(System.JobAttempt)
        condition: always()

  - template: chaos-tell.yml
    parameters:
      dependsOn: gate
      history: $(chaosHistory)

  # A failed dashboard export does not fail the nightly run, and does not affect verdicts or the gate.
  - job: dashboard
    dependsOn:
      - gate
      - chaos_tell
    condition: always()
    continueOnError: "true"
    pool:
      vmImage: ubuntu-24.04
    timeoutInMinutes: "15"
    steps:
      - template: chaos-setup.yml
        parameters:
          fetchDepth: "0"
      - task: DownloadPipelineArtifact@2
        inputs:
          itemPattern: chaos-gate*/**
          targetPath: $(Pipeline.Workspace)/decided
      - bash: |
          set -euo pipefail
          # Pass the token to git in environment variables, to keep it out of command lines and files.
          export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="http.$SYSTEM_COLLECTIONURI.extraheader"
          export GIT_CONFIG_VALUE_0="AUTHORIZATION: bearer $TOKEN" # Sent only to repositories of this organisation.
          exec meshkit-chaos history pull "$REMOTE" --history chaos-history
        displayName: Pull the history
        env:
          REMOTE: $(chaosHistory)
          TOKEN: $(System.AccessToken)
      - bash: |
          set -euo pipefail
          mkdir -p "$DECIDED"
          # Use the gate log from the latest attempt. There is no log if the gate made no decision.
          decided=$(find "$DECIDED" -name chaos-gate-log.jsonl | sort --version-sort | tail -n 1)
          compare=()
          if [ "${BUILD_REPOSITORY_PROVIDER:-}" = TfsGit ]; then
            compare=(--compare-url "$BUILD_REPOSITORY_URI/branchCompare?baseVersion=GC{last}&targetVersion=GC{first}")
          fi
          exec meshkit-chaos dashboard export chaos-dashboard --history chaos-history --policy chaos-gate.yaml \
            --policy-ref origin/main --overrides-ref origin/main ${decided:+--log="$decided"} \
            --project "${BUILD_REPOSITORY_NAME##*/}" "${compare[@]}"
        displayName: Export the dashboard
        env:
          DECIDED: $(Pipeline.Workspace)/decided
      - publish: chaos-dashboard
        artifact: chaos-dashboard-$(System.StageAttempt)-$(System.JobAttempt)
