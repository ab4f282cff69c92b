name: stand-in for actions/checkout
description: Fetches the commit under test, or the given ref, from the test's repository. Like the real action, it is shallow by default.
inputs:
  ref: {description: as the real one, default: ""}
  fetch-depth: {description: as the real one, default: "1"}
  persist-credentials: {description: the stand-in never keeps them, default: "true"}
runs:
  using: composite
  steps:
    - shell: bash
      env: {REF: "${{ inputs.ref }}", DEPTH: "${{ inputs.fetch-depth }}", TOKEN: "${{ github.token }}"}
      run: |
        fetch() { git -c "http.extraheader=Authorization: Bearer $TOKEN" fetch --quiet "$@"; }
        git init --quiet --initial-branch=unborn
        git remote add origin "$STANDIN_ORIGIN"
        if [ "$DEPTH" = 0 ]; then fetch --tags origin; DEPTH=; fi
        fetch --no-tags ${DEPTH:+--depth="$DEPTH"} origin "${REF:-$GITHUB_SHA}"
        git checkout --quiet --detach FETCH_HEAD
