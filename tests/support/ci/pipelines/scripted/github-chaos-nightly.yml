name: chaos-nightly

on:
  schedule:
    # Scheduled runs can be delayed or skipped. Set `nightly:` in the gate policy to detect a missing run.
    - cron: "17 2 * * *"
  workflow_dispatch: {}

permissions: {}

jobs:
  chaos:
    name: chaos ${{ matrix.environment }} ${{ matrix.shard }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    strategy:
      fail-fast: false
      matrix:
        include:
          - environment: "etcd-lab.yaml"
            shard: "1/3"
            artifact: chaos-results-1
          - environment: "etcd-lab.yaml"
            shard: "2/3"
            artifact: chaos-results-2
          - environment: "etcd-lab.yaml"
            shard: "3/3"
            artifact: chaos-results-3
          - environment: "staging/mesh.yaml"
            shard: "1/3"
            artifact: chaos-results-4
          - environment: "staging/mesh.yaml"
            shard: "2/3"
            artifact: chaos-results-5
          - environment: "staging/mesh.yaml"
            shard: "3/3"
            artifact: chaos-results-6
    concurrency:
      group: chaos-${{ matrix.environment }}-${{ matrix.shard }}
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
          ENVIRONMENT: ${{ matrix.environment }}
        run: exec meshkit-chaos native build --env "$ENVIRONMENT" --out native-build --allow-commands
      - name: Run the scenarios
        # Also run if the build failed. Nothing is deployed then, and each result reports the failed build to the gate.
        if: ${{ success() || steps.native.conclusion == 'failure' }}
        shell: bash
        env:
          ENVIRONMENT: ${{ matrix.environment }}
          SHARD: ${{ matrix.shard }}
          # Secrets used by the environment files. Only steps that run scenarios or roll back faults receive them.
          MESH_TOKEN: ${{ secrets.MESH_TOKEN }}
        run: |
          trigger=manual # A manual run on another branch or on a tag does not count as the nightly run.
          if [ "$GITHUB_EVENT_NAME" = schedule ] || [ "$GITHUB_REF_NAME" = main ]; then trigger=nightly; fi
          # Use exec so that meshkit-chaos, not the shell, receives the signal when the job is cancelled.
          exec meshkit-chaos run --file chaos-scenarios.yaml --env "$ENVIRONMENT" --shard "$SHARD" \
            --spread 10s --night "$GITHUB_RUN_NUMBER" \
            --tag smoke \
            --allow-commands \
            --built native-build \
            --subject commit="$GITHUB_SHA" --subject "${GITHUB_REF_TYPE:-branch}=$GITHUB_REF_NAME" \
            --subject trigger="$trigger" --out chaos-results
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
          name: ${{ matrix.artifact }}-${{ github.run_attempt }} # Each rerun needs a new artifact name.
          path: chaos-results
          if-no-files-found: error
          retention-days: 30

  history:
    needs: chaos
    if: always()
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

  gate:
    needs: [chaos, history]
    if: always()
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/chaos-setup
      - name: Check the release gate
        shell: bash
        env:
          REMOTE: ${{ vars.CHAOS_HISTORY || format('git:{0}/{1}.git#chaos-history', github.server_url, github.repository) }}
          TOKEN: ${{ github.token }}
        run: |
          # Pass the token to git in environment variables, to keep it out of command lines and files.
          export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="http.$GITHUB_SERVER_URL/.extraheader"
          GIT_CONFIG_VALUE_0="AUTHORIZATION: basic $(printf 'x-access-token:%s' "$TOKEN" | base64 --wrap=0)"
          export GIT_CONFIG_VALUE_0
          meshkit-chaos history pull "$REMOTE" --history chaos-history
          meshkit-chaos gate check --policy chaos-gate.yaml --policy-ref origin/main \
            --overrides-ref origin/main --history chaos-history \
            --subject commit="$GITHUB_SHA" --format markdown --log chaos-gate-log.jsonl | tee -a "$GITHUB_STEP_SUMMARY"
      - name: Upload the gate log
        if: always()
        uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: chaos-gate-${{ github.run_attempt }}
          path: chaos-gate-log.jsonl
          if-no-files-found: error

  tell: # Sends notifications. A failed delivery fails this job, but does not affect verdicts or the gate.
    needs: [chaos, history, gate]
    if: always()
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

  dashboard: # A failed dashboard export does not fail the nightly run, and does not affect verdicts or the gate.
    needs: [chaos, history, gate, tell]
    if: always() # Also run after failures, or the dashboard would keep showing the last passing run.
    continue-on-error: true
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read
    outputs: # Lets a rerun of the pages job find the artifact from the attempt that exported the dashboard.
      pages: github-pages-${{ github.run_attempt }}
    concurrency:
      group: chaos-dashboard
      cancel-in-progress: false
      queue: max
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          ref: main
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/chaos-setup
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          pattern: "chaos-gate*"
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
      - name: Export the dashboard
        shell: bash
        run: |
          mkdir -p decided
          # Use the gate log from the latest attempt. There is no log if the gate made no decision.
          decided=$(find decided -name chaos-gate-log.jsonl | sort --version-sort | tail -n 1)
          exec meshkit-chaos dashboard export chaos-dashboard --history chaos-history --policy chaos-gate.yaml \
            --policy-ref origin/main --overrides-ref origin/main ${decided:+--log="$decided"} \
            --project "${GITHUB_REPOSITORY#*/}" \
            --compare-url "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/compare/{last}...{first}"
      - name: Upload the dashboard
        uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
        with:
          name: chaos-dashboard-${{ github.run_attempt }}
          path: chaos-dashboard
          if-no-files-found: error
          retention-days: 30
      - name: Upload the dashboard for GitHub Pages
        uses: actions/upload-pages-artifact@fc324d3547104276b827a68afc52ff2a11cc49c9 # v5.0.0
        with:
          name: github-pages-${{ github.run_attempt }}
          path: chaos-dashboard

  pages: # The dashboard is public unless you restrict the visibility of GitHub Pages in the repository settings.
    needs: dashboard
    if: always() && needs.dashboard.result == 'success'
    continue-on-error: true
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write # GitHub Pages uses this token to verify which workflow is deploying.
    concurrency: # Share this group with any other workflow that deploys to GitHub Pages in this repository.
      group: pages
      cancel-in-progress: false
      queue: max
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - name: Deploy the dashboard to GitHub Pages
        id: deploy
        uses: actions/deploy-pages@cd2ce8fcbc39b97be8ca5fce6e763baed58fa128 # v5.0.0
        with:
          artifact_name: ${{ needs.dashboard.outputs.pages }}
