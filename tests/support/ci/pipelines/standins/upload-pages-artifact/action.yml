name: stand-in for actions/upload-pages-artifact
description: Packs a folder into the artifact that the other action deploys, without hidden files. What is not there is an error.
inputs:
  name: {description: as the real one, default: github-pages}
  path: {description: as the real one, default: _site}
runs:
  using: composite
  steps:
    - shell: bash
      env: {FROM: "${{ inputs.path }}", NAME: "${{ inputs.name }}"}
      run: |
        mkdir "$STANDIN_ARTIFACTS/$NAME"
        tar --create --exclude='.[^/]*' --directory "$FROM" --file "$STANDIN_ARTIFACTS/$NAME/artifact.tar" .
