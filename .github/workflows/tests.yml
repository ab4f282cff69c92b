# The project's own tests. The chaos-*.yml workflows beside this file are examples that `pipelines init` generates.
name: tests

on:
  pull_request:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    if: github.event_name == 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the compatibility tests need earlier releases
          persist-credentials: false
      - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
        with:
          python-version: "3.15"
      - run: make test

  nightly:
    if: github.event_name != 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
        with:
          python-version: "3.15"
      # A test is skipped if its server is missing. .ci/run lists the packages for all of them.
      - run: sudo apt-get update && sudo apt-get install -y prometheus prometheus-alertmanager postgresql redis-sentinel faketime
      - run: make .venv/.ci && PATH="$PATH:$CONDA/bin" .ci/programs .venv --nightly
      # `make nightly` without the virtual machine, which needs root and Debian
      - run: make ci CHOSEN="(nightly or not nightly)" EXAMPLES=all && make bench
        env:
          MESHKIT_CHAOS_SWEEP: ${{ github.run_number }}
