name: stand-in for actions/deploy-pages
description: Unpacks the artifact to where the test looks. None there is an error.
inputs:
  artifact_name: {description: as the real one, default: github-pages}
outputs:
  page_url: {description: as the real one, value: "${{ steps.deployed.outputs.page_url }}"}
runs:
  using: composite
  steps:
    - id: deployed
      shell: bash
      env: {NAME: "${{ inputs.artifact_name }}"}
      run: |
        mkdir "$STANDIN_ARTIFACTS/deployed"
        tar --extract --directory "$STANDIN_ARTIFACTS/deployed" --file "$STANDIN_ARTIFACTS/$NAME/artifact.tar"
        echo "page_url=file://$STANDIN_ARTIFACTS/deployed/index.html" >> "$GITHUB_OUTPUT"
