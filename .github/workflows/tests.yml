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
    timeout-minutes: 15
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
    strategy:
      fail-fast: false
      matrix:
        tiers: [test integration, realtime punctual, compose, kubernetes, soak bench, guest]
    container:
      image: python:3.15-bookworm # zizmor: ignore[unpinned-images] it follows Python's patch releases
      options: --privileged --init # the tests create namespaces, cgroups and containers
      volumes:
        - /tmp # the images of nested containers cannot be stored on an overlay
        - /usr/share/miniconda:/usr/share/miniconda
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD" && PATH="$PATH:/usr/share/miniconda/condabin" .ci/install
      - run: make nightly TIERS="$TIERS"
        env:
          TIERS: ${{ matrix.tiers }}
          MESHKIT_CHAOS_NO_SKIPS: "1"
          MESHKIT_CHAOS_SWEEP: ${{ github.run_number }}
