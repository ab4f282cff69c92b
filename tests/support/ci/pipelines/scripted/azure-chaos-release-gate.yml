parameters:
  - name: subject
    type: string
    default: commit=$(Build.SourceVersion)
  - name: history
    type: string
    default: git:$(Build.Repository.Uri)#chaos-history
  - name: overrideScenario
    displayName: The scenario to override. Enter a single space for no override.
    type: string
    default: " "
  - name: overrideObjective
    displayName: The objectives that the scenario missed, separated by spaces
    type: string
    default: " "
  - name: overrideAccept
    displayName: The recovery time to accept, such as 9s, or the number of failing runs to accept, such as 1
    type: string
    default: " "
  - name: overrideReason
    displayName: The reason for the override
    type: string
    default: " "
  - name: overrideTicket
    displayName: The ticket that tracks the fix
    type: string
    default: " "

jobs:
  - ${{ if ne(trim(parameters.overrideScenario), '') }}:
      - deployment: chaos_override
        environment: chaos-override
        pool:
          vmImage: ubuntu-24.04
        timeoutInMinutes: "15"
        strategy:
          runOnce:
            deploy:
              steps:
                - download: none
                - template: chaos-setup.yml
                  parameters:
                    fetchDepth: "0"
                - bash: |
                    set -euo pipefail
                    git checkout --quiet --detach origin/main # Add the override to the file from the protected branch.
                    ask() { # Pass the token on stdin, to keep it out of command lines and files.
                      curl --fail --silent --show-error --header @- --output "$1" \
                        "$SYSTEM_COLLECTIONURI$SYSTEM_TEAMPROJECTID/_apis/$2" <<< "Authorization: Bearer $TOKEN"
                    }
                    ask timeline.json "build/builds/$BUILD_BUILDID/timeline?api-version=7.1"
                    id=$(meshkit-chaos pipelines approval-id timeline.json --stage "$SYSTEM_STAGENAME")
                    ask approvals.json "pipelines/approvals?approvalIds=$id&\$expand=steps&api-version=7.1"
                    approver=$(meshkit-chaos pipelines approver approvals.json --from azure \
                      --author "$BUILD_REQUESTEDFOREMAIL" --author "$BUILD_REQUESTEDFORID" --author "$BUILD_QUEUEDBYID")
                    read -r -a pairs <<< "$SUBJECT"
                    accept=--within # A number without a unit is a count of failing runs.
                    if [[ "$ACCEPT" =~ ^[0-9]+$ ]]; then accept=--failing-runs; fi
                    meshkit-chaos gate override "$SCENARIO" "$OBJECTIVE" "$accept" "$ACCEPT" "${pairs[@]/#/--subject=}" \
                      --reason "$REASON" --ticket "$TICKET" --author "$BUILD_REQUESTEDFOREMAIL" --approver "$approver" \
                      --environment "chaos-override, approval $id of build $BUILD_BUILDID"
                  displayName: Record the override and its approver
                  env:
                    # Parameters are passed as environment variables to prevent script injection.
                    SUBJECT: ${{ parameters.subject }}
                    SCENARIO: ${{ parameters.overrideScenario }}
                    OBJECTIVE: ${{ parameters.overrideObjective }}
                    ACCEPT: ${{ parameters.overrideAccept }}
                    REASON: ${{ parameters.overrideReason }}
                    TICKET: ${{ parameters.overrideTicket }}
                    TOKEN: $(System.AccessToken)
                - publish: chaos-overrides.yaml
                  artifact: chaos-override-$(System.StageAttempt)-$(System.JobAttempt)

  - job: chaos_release_gate
    ${{ if ne(trim(parameters.overrideScenario), '') }}:
      dependsOn: chaos_override
      variables:
        overridden: $[ dependencies.chaos_override.result ]
    condition: always()
    pool:
      vmImage: ubuntu-24.04
    timeoutInMinutes: "15"
    steps:
      - template: chaos-setup.yml
        parameters:
          fetchDepth: "0"
      - ${{ if ne(trim(parameters.overrideScenario), '') }}:
          - task: DownloadPipelineArtifact@2
            inputs:
              itemPattern: chaos-override-*/**
              targetPath: $(Pipeline.Workspace)/approved
            condition: and(succeeded(), eq(variables['overridden'], 'Succeeded'))
          - bash: |
              set -euo pipefail
              # This commit on top of the protected branch is never pushed. To keep the override, merge the file yourself.
              git checkout --quiet --detach origin/main
              cp "$(find "$APPROVED" -name chaos-overrides.yaml | sort --version-sort | tail -n 1)" . # From the latest attempt.
              git add chaos-overrides.yaml
              git commit --quiet --message "Add the override approved in this run"
            displayName: Apply the approved override
            condition: and(succeeded(), eq(variables['overridden'], 'Succeeded'))
            env:
              APPROVED: $(Pipeline.Workspace)/approved
              GIT_AUTHOR_NAME: chaos
              GIT_AUTHOR_EMAIL: chaos@localhost.invalid
              GIT_COMMITTER_NAME: chaos
              GIT_COMMITTER_EMAIL: chaos@localhost.invalid
      - bash: |
          set -euo pipefail
          # Pass the token to git in environment variables, to keep it out of command lines and files.
          export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="http.$SYSTEM_COLLECTIONURI.extraheader"
          export GIT_CONFIG_VALUE_0="AUTHORIZATION: bearer $TOKEN" # Sent only to repositories of this organisation.
          read -r -a pairs <<< "$SUBJECT"
          overrides=origin/main
          if [ "$OVERRIDDEN" = Succeeded ]; then overrides=HEAD; fi
          meshkit-chaos history pull "$REMOTE" --history chaos-history
          meshkit-chaos gate check --policy chaos-gate.yaml --policy-ref origin/main \
            --overrides-ref "$overrides" --history chaos-history \
            "${pairs[@]/#/--subject=}" --format markdown --log chaos-gate-log.jsonl | tee chaos-gate.md
        displayName: Check the release gate
        env:
          # Parameters are passed as environment variables to prevent script injection.
          SUBJECT: ${{ parameters.subject }}
          REMOTE: ${{ parameters.history }}
          TOKEN: $(System.AccessToken)
          ${{ if ne(trim(parameters.overrideScenario), '') }}:
            OVERRIDDEN: $(overridden)
          ${{ if eq(trim(parameters.overrideScenario), '') }}:
            OVERRIDDEN: ""
      - bash: |
          set -euo pipefail
          if [ ! -s chaos-gate-log.jsonl ]; then echo "the gate made no decision, so there is nothing to store"; exit 0; fi
          # Pass the token to git in environment variables, to keep it out of command lines and files.
          export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="http.$SYSTEM_COLLECTIONURI.extraheader"
          export GIT_CONFIG_VALUE_0="AUTHORIZATION: bearer $TOKEN" # Sent only to repositories of this organisation.
          exec meshkit-chaos history push "$REMOTE" --history chaos-history
        displayName: Add the decision to the history
        # Stored decisions are used to count override renewals and are shown on the dashboard.
        condition: always()
        env:
          REMOTE: ${{ parameters.history }}
          TOKEN: $(System.AccessToken)
          GIT_AUTHOR_NAME: chaos
          GIT_AUTHOR_EMAIL: chaos@localhost.invalid
          GIT_COMMITTER_NAME: chaos
          GIT_COMMITTER_EMAIL: chaos@localhost.invalid
      - bash: |
          set -euo pipefail
          test -s chaos-gate.md
          echo "##vso[task.uploadsummary]$PWD/chaos-gate.md"
        displayName: Publish the gate decision
        condition: always()
      - publish: chaos-gate-log.jsonl
        artifact: chaos-gate-$(System.StageAttempt)-$(System.JobAttempt)
        condition: always()
