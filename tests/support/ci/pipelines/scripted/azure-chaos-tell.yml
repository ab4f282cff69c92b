parameters:
  - name: dependsOn
    type: string
  - name: history
    type: string
    default: git:$(Build.Repository.Uri)#chaos-history

jobs:
  - job: chaos_tell
    dependsOn: ${{ parameters.dependsOn }}
    condition: always()
    pool:
      vmImage: ubuntu-24.04
    timeoutInMinutes: "15"
    steps:
      - template: chaos-setup.yml
      - task: DownloadPipelineArtifact@2
        inputs:
          itemPattern: chaos-results*/**
          targetPath: $(Pipeline.Workspace)/collected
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
          REMOTE: ${{ parameters.history }}
          TOKEN: $(System.AccessToken)
      - bash: |
          set -euo pipefail
          shopt -s nullglob # There can be a gate decision to report even if there are no results.
          mkdir -p "$DECIDED"
          # Use the gate log from the latest attempt. There is no log if the gate made no decision.
          decided=$(find "$DECIDED" -name chaos-gate-log.jsonl | sort --version-sort | tail -n 1)
          exec meshkit-chaos notify send "$COLLECTED"/* ${decided:+--decision="$decided"} --routes chaos-notify.yaml \
            --history chaos-history
        displayName: Send notifications
        env:
          COLLECTED: $(Pipeline.Workspace)/collected
          DECIDED: $(Pipeline.Workspace)/decided
          # Only this step receives the notification secrets.
          SLACK_TOKEN: $(SLACK_TOKEN)
          MAIL_PASSWORD: $(MAIL_PASSWORD)
      - bash: |
          set -euo pipefail
          # Pass the token to git in environment variables, to keep it out of command lines and files.
          export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="http.$SYSTEM_COLLECTIONURI.extraheader"
          export GIT_CONFIG_VALUE_0="AUTHORIZATION: bearer $TOKEN" # Sent only to repositories of this organisation.
          exec meshkit-chaos history push "$REMOTE" --history chaos-history
        displayName: Save the notification state
        # This includes failed deliveries, so that the next notification job can retry them.
        condition: always()
        env:
          REMOTE: ${{ parameters.history }}
          TOKEN: $(System.AccessToken)
          GIT_AUTHOR_NAME: chaos
          GIT_AUTHOR_EMAIL: chaos@localhost.invalid
          GIT_COMMITTER_NAME: chaos
          GIT_COMMITTER_EMAIL: chaos@localhost.invalid
