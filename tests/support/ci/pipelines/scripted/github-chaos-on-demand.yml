name: chaos-on-demand

on:
  workflow_dispatch:
    inputs:
      scenarios:
        description: Scenario IDs or glob patterns, separated by spaces. Leave empty to run all scenarios.
        type: string
        default: ""
      environment:
        description: Where to run the scenarios
        type: choice
        options:
          - "etcd-lab.yaml"
          - "staging/mesh.yaml"
        default: "etcd-lab.yaml"
      repeats:
        description: Maximum number of runs per scenario. Leave empty to use each scenario's own setting.
        type: string
        default: ""
      seed:
        description: Seed for all random choices. Leave empty to use a random seed.
        type: string
        default: ""
      keep:
        description: Save the results to the history, whether they pass or fail. Saved results count towards the release gate.
        type: boolean
        default: false

permissions: {}

jobs:
  chaos:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    concurrency:
      group: chaos-on-demand-${{ inputs.environment }}
      cancel-in-progress: false
      queue: max # Without this setting, a newer run cancels a run that is still queued.
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/chaos-setup
      - name: Build the native binaries
        id: native
        shell: bash
        env:
          ENVIRONMENT: ${{ inputs.environment }}
        run: exec meshkit-chaos native build --env "$ENVIRONMENT" --out native-build --allow-commands
      - name: Run the scenarios
        # Also run if the build failed. Nothing is deployed then, and each result reports the failed build to the gate.
        if: ${{ success() || steps.native.conclusion == 'failure' }}
        shell: bash
        env:
          # Inputs are passed as environment variables to prevent script injection.
          SCENARIOS: ${{ inputs.scenarios }}
          ENVIRONMENT: ${{ inputs.environment }}
          REPEATS: ${{ inputs.repeats }}
          SEED: ${{ inputs.seed }}
          # Secrets used by the environment files. Only steps that run scenarios or roll back faults receive them.
          MESH_TOKEN: ${{ secrets.MESH_TOKEN }}
        run: |
          read -r -a scenarios <<< "$SCENARIOS"
          exec meshkit-chaos run --file chaos-scenarios.yaml --env "$ENVIRONMENT" \
            ${REPEATS:+--repeat="$REPEATS"} ${SEED:+--seed="$SEED"} \
            --spread 10s \
            --allow-commands \
            --built native-build \
            --subject commit="$GITHUB_SHA" --subject "${GITHUB_REF_TYPE:-branch}=$GITHUB_REF_NAME" \
            --subject trigger=on-demand --out chaos-results \
            -- "${scenarios[@]}"
      - name: Roll back any remaining faults
        if: always()
        shell: bash
        env:
          # Secrets used by the environment files. Only steps that run scenarios or roll back faults receive them.
          MESH_TOKEN: ${{ secrets.MESH_TOKEN }}
        run: |
          if [ ! -e chaos-results ]; then echo "no run started, so there is nothing to roll back"; exit 0; fi
          exec meshkit-chaos recover chaos-results
      - name: Publish the verdict
        if: always()
        shell: bash
        run: exec meshkit-chaos pipelines publish chaos-results --to github
      - name: Upload the results
        if: always()
        uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: chaos-results-${{ github.run_attempt }} # Each rerun needs a new artifact name.
          path: chaos-results
          if-no-files-found: error
          retention-days: 30

  history:
    needs: chaos
    if: always() && inputs.keep
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write # The history is stored in a branch of this repository.
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/chaos-setup
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: "chaos-results-*"
          path: collected
      - name: Add the runs to the history
        shell: bash
        env:
          REMOTE: ${{ vars.CHAOS_HISTORY || format('git:{0}/{1}.git#chaos-history', github.server_url, github.repository) }}
          TOKEN: ${{ github.token }}
          GIT_AUTHOR_NAME: chaos
          GIT_AUTHOR_EMAIL: chaos@users.noreply.github.com
          GIT_COMMITTER_NAME: chaos
          GIT_COMMITTER_EMAIL: chaos@users.noreply.github.com
        run: |
          # Pass the token to git in environment variables, to keep it out of command lines and files.
          export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="http.$GITHUB_SERVER_URL/.extraheader"
          GIT_CONFIG_VALUE_0="AUTHORIZATION: basic $(printf 'x-access-token:%s' "$TOKEN" | base64 --wrap=0)"
          export GIT_CONFIG_VALUE_0
          mkdir -p collected
          shopt -s nullglob
          results=(collected/chaos-results*) # Results from all attempts.
          # A single artifact is extracted directly into the directory, without a subdirectory.
          if [ "${#results[@]}" = 0 ] && [ -n "$(ls -A collected)" ]; then results=(collected); fi
          code=0
          meshkit-chaos history import "${results[@]}" --history chaos-history || code=$?
          meshkit-chaos history push "$REMOTE" --history chaos-history # Push even if some results failed to import.
          exit "$code"

  tell: # Sends notifications. A failed delivery fails this job, but does not affect verdicts or the gate.
    needs: [chaos, history]
    if: always() && inputs.keep
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write # The notification state is stored in the history.
      issues: write # Needed to open and update tickets.
    concurrency: # Run one notification job at a time, to avoid duplicate notifications.
      group: chaos-tell
      cancel-in-progress: false
      queue: max
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          ref: main
          persist-credentials: false
      - uses: ./.github/actions/chaos-setup
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: "chaos-results*"
          path: collected
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: "chaos-*gate*"
          path: decided
      - name: Pull the history
        shell: bash
        env:
          REMOTE: ${{ vars.CHAOS_HISTORY || format('git:{0}/{1}.git#chaos-history', github.server_url, github.repository) }}
          TOKEN: ${{ github.token }}
        run: |
          # Pass the token to git in environment variables, to keep it out of command lines and files.
          export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="http.$GITHUB_SERVER_URL/.extraheader"
          GIT_CONFIG_VALUE_0="AUTHORIZATION: basic $(printf 'x-access-token:%s' "$TOKEN" | base64 --wrap=0)"
          export GIT_CONFIG_VALUE_0
          exec meshkit-chaos history pull "$REMOTE" --history chaos-history
      - name: Send notifications
        shell: bash
        env:
          # Only this step receives the notification secrets.
          GITHUB_TOKEN: ${{ github.token }}
          SLACK_TOKEN: ${{ secrets.SLACK_TOKEN }}
          MAIL_PASSWORD: ${{ secrets.MAIL_PASSWORD }}
        run: |
          mkdir -p collected
          shopt -s nullglob
          results=(collected/chaos-results*) # Results from all attempts.
          # A single artifact is extracted directly into the directory, without a subdirectory.
          if [ "${#results[@]}" = 0 ] && [ -n "$(ls -A collected)" ]; then results=(collected); fi
          mkdir -p decided
          # Use the gate log from the latest attempt. There is no log if the gate made no decision.
          decided=$(find decided -name chaos-gate-log.jsonl | sort --version-sort | tail -n 1)
          exec meshkit-chaos notify send "${results[@]}" ${decided:+--decision="$decided"} --routes chaos-notify.yaml --history chaos-history
      - name: Save the notification state
        # This includes failed deliveries, so that the next notification job can retry them.
        if: always()
        shell: bash
        env:
          REMOTE: ${{ vars.CHAOS_HISTORY || format('git:{0}/{1}.git#chaos-history', github.server_url, github.repository) }}
          TOKEN: ${{ github.token }}
          GIT_AUTHOR_NAME: chaos
          GIT_AUTHOR_EMAIL: chaos@users.noreply.github.com
          GIT_COMMITTER_NAME: chaos
          GIT_COMMITTER_EMAIL: chaos@users.noreply.github.com
        run: |
          # Pass the token to git in environment variables, to keep it out of command lines and files.
          export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="http.$GITHUB_SERVER_URL/.extraheader"
          GIT_CONFIG_VALUE_0="AUTHORIZATION: basic $(printf 'x-access-token:%s' "$TOKEN" | base64 --wrap=0)"
          export GIT_CONFIG_VALUE_0
          exec meshkit-chaos history push "$REMOTE" --history chaos-history
