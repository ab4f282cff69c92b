parameters:
  - name: environment
    type: string
  - name: scenarios
    type: string
    default: ""
  - name: shard
    type: string
    default: ""
  - name: repeats
    type: string
    default: ""
  - name: seed
    type: string
    default: ""
  - name: night
    type: string
    default: ""
  - name: trigger
    type: string
    default: on-demand
  - name: artifact
    type: string
    default: chaos-results

steps:
  - template: chaos-setup.yml
  - bash: |
      set -euo pipefail
      exec meshkit-chaos native build --env "$ENVIRONMENT" --out native-build --allow-commands
    name: native
    displayName: Build the native binaries
    env:
      ENVIRONMENT: ${{ parameters.environment }}
  - bash: |
      set -euo pipefail
      read -r -a scenarios <<< "$SCENARIOS"
      read -r repeats <<< "$REPEATS"
      read -r seed <<< "$SEED"
      if [ "$TRIGGER" = nightly ] && [ "${BUILD_REASON-}" != Schedule ] && [ "$BUILD_SOURCEBRANCH" != refs/heads/main ]; then
        TRIGGER=manual # A manual run on another branch or on a tag does not count as the nightly run.
      fi
      # Use exec so that meshkit-chaos, not the shell, receives the signal when the job is cancelled.
      exec meshkit-chaos run --file chaos-scenarios.yaml --env "$ENVIRONMENT" \
        --tag smoke \
        ${SHARD:+--shard="$SHARD"} ${repeats:+--repeat="$repeats"} ${seed:+--seed="$seed"} \
        --spread 10s ${NIGHT:+--night="$NIGHT"} \
        --allow-commands \
        --built native-build \
        --subject commit="$BUILD_SOURCEVERSION" --subject branch="${BUILD_SOURCEBRANCH#refs/heads/}" \
        --subject trigger="$TRIGGER" --out chaos-results -- "${scenarios[@]}"
    displayName: Run the scenarios
    # Also run if the build failed. Nothing is deployed then, and each result reports the failed build to the gate.
    condition: not(canceled())
    env:
      # Parameters are passed as environment variables to prevent script injection.
      ENVIRONMENT: ${{ parameters.environment }}
      SCENARIOS: ${{ parameters.scenarios }}
      SHARD: ${{ parameters.shard }}
      REPEATS: ${{ parameters.repeats }}
      SEED: ${{ parameters.seed }}
      NIGHT: ${{ parameters.night }}
      TRIGGER: ${{ parameters.trigger }}
      # Secrets used by the environment files. Only steps that run scenarios or roll back faults receive them.
      MESH_TOKEN: $(MESH_TOKEN)
  - bash: |
      set -euo pipefail
      if [ ! -e chaos-results ]; then echo "no run started, so there is nothing to roll back"; exit 0; fi
      exec meshkit-chaos recover chaos-results
    displayName: Roll back any remaining faults
    condition: always()
    env:
      # Secrets used by the environment files. Only steps that run scenarios or roll back faults receive them.
      MESH_TOKEN: $(MESH_TOKEN)
  - bash: |
      set -euo pipefail
      exec meshkit-chaos pipelines publish chaos-results --to azure
    displayName: Publish the verdict
    condition: always()
  - task: PublishTestResults@2
    condition: always()
    inputs:
      testResultsFormat: JUnit
      testResultsFiles: chaos-results/junit.xml
      testRunTitle: ${{ parameters.artifact }}
      failTaskOnFailedTests: true
      failTaskOnMissingResultsFile: true
  - publish: chaos-results
    # Each rerun needs a new artifact name.
    artifact: ${{ parameters.artifact }}-$(System.StageAttempt)-$(System.JobAttempt)
    condition: always()
