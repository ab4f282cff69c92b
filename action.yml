name: meshkit-chaos
description: Run chaos scenarios, roll back any remaining faults, publish the verdict and upload the results.
inputs:
  file:
    description: The scenario file.
    default: chaos-scenarios.yaml
  environment:
    description: An environment file, or the id of a running environment.
    required: true
  scenarios:
    description: Scenario ids or globs, separated by spaces. By default, every scenario in the file runs.
    default: ""
  tags:
    description: Run only the scenarios that have one of these tags, separated by spaces.
    default: ""
  shard:
    description: Run only this shard of the scenarios, written as I/N.
    default: ""
  repeats:
    description: The maximum number of runs of each scenario. By default, the scenario's own setting applies.
    default: ""
  seed:
    description: The seed for all random choices. By default, it is random.
    default: ""
  spread:
    description: The injection window, such as 10s, for scenarios without one. Each run injects at a different offset.
    default: ""
  night:
    description: "An alternative to a seed: a number that increases by one for each nightly run, such as github.run_number."
    default: ""
  out:
    description: A new directory for the results.
    default: chaos-results
  artifact:
    description: The artifact's name. A rerun appends its attempt number. In a matrix, give each job a different name.
    default: chaos-results
  python-version:
    description: The Python version to use.
    default: "3.15"
runs:
  using: composite
  steps:
    - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
      with:
        python-version: ${{ inputs.python-version }}
    - name: Install
      shell: bash
      run: |
        python -m pip install --disable-pip-version-check --require-hashes --requirement "$GITHUB_ACTION_PATH/requirements/lab.txt"
        python -m pip install --disable-pip-version-check --no-deps "$GITHUB_ACTION_PATH"
    - name: Run the scenarios
      shell: bash
      env:
        # Inputs are passed as variables, so that the shell never interprets them.
        FILE: ${{ inputs.file }}
        ENVIRONMENT: ${{ inputs.environment }}
        SCENARIOS: ${{ inputs.scenarios }}
        TAGS: ${{ inputs.tags }}
        SHARD: ${{ inputs.shard }}
        REPEATS: ${{ inputs.repeats }}
        SEED: ${{ inputs.seed }}
        SPREAD: ${{ inputs.spread }}
        NIGHT: ${{ inputs.night }}
        OUT: ${{ inputs.out }}
      # exec: the signals of a cancelled job must reach meshkit-chaos, not a shell
      run: exec bash "$GITHUB_ACTION_PATH/.ci/action" run
    - name: Roll back faults left by a killed run
      if: always()
      shell: bash
      env:
        OUT: ${{ inputs.out }}
      run: exec bash "$GITHUB_ACTION_PATH/.ci/action" recover
    - name: Publish the verdict
      if: always()
      shell: bash
      env:
        OUT: ${{ inputs.out }}
      run: exec meshkit-chaos pipelines publish "$OUT" --to github
    - name: Upload the results
      if: always()
      uses: actions/upload-artifact@043fb46d1a93c77aae656e7c1c64a875d1fc6a0a # v7.0.1
      with:
        # Artifact names must be unique within a workflow run, including its reruns.
        name: ${{ inputs.artifact }}${{ github.run_attempt != '1' && format('-{0}', github.run_attempt) || '' }}
        path: ${{ inputs.out }}
        if-no-files-found: error
