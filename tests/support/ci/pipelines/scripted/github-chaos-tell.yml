name: chaos-tell

on:
  workflow_call:
    secrets: # Optional, so that a missing secret fails only this job and does not stop the release workflow from starting.
      SLACK_TOKEN:
        required: false
      MAIL_PASSWORD:
        required: false

permissions: {}

jobs:
  tell:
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
