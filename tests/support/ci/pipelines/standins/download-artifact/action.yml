name: stand-in for actions/download-artifact
description: Copies each matching artifact into its own directory. A single artifact gets no directory of its own.
inputs:
  name: {description: as the real one, default: ""}
  pattern: {description: as the real one, default: ""}
  path: {description: as the real one, default: "."}
  run-id: {description: as the real one, default: ""}
  github-token: {description: not used, default: ""}
runs:
  using: composite
  steps:
    - shell: bash
      env:
        NAME: ${{ inputs.name }}
        PATTERN: ${{ inputs.pattern }}
        TO: ${{ inputs.path }}
        RUN: ${{ inputs.run-id }}
      run: |
        mkdir -p "$TO"
        store=$STANDIN_ARTIFACTS
        if [ -n "$RUN" ]; then store=${store%-*}-$RUN; fi
        if [ -n "$NAME" ]; then cp -r "$store/$NAME/." "$TO"; exit; fi
        shopt -s nullglob
        found=("$store"/$PATTERN)
        for one in "${found[@]}"; do
          if [ "${#found[@]}" = 1 ]; then cp -r "$one/." "$TO"; else cp -r "$one" "$TO/"; fi
        done
