name: stand-in for actions/upload-artifact
description: Copies into a folder. What is not there is an error where that is asked for.
inputs:
  name: {description: as the real one, required: true}
  path: {description: as the real one, required: true}
  if-no-files-found: {description: as the real one, default: warn}
  retention-days: {description: as the real one, default: "0"}
runs:
  using: composite
  steps:
    - shell: bash
      env: {NAME: "${{ inputs.name }}", FROM: "${{ inputs.path }}", MISSING: "${{ inputs.if-no-files-found }}"}
      run: |
        if [ ! -e "$FROM" ]; then [ "$MISSING" != error ]; exit; fi
        mkdir "$STANDIN_ARTIFACTS/$NAME"
        if [ -d "$FROM" ]; then cp -r "$FROM/." "$STANDIN_ARTIFACTS/$NAME"; else cp "$FROM" "$STANDIN_ARTIFACTS/$NAME"; fi
