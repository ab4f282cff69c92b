# This file is yours: `meshkit-chaos pipelines init` never overwrites it.
name: chaos-prepare
description: Installs what your system needs, in the jobs that build or run it.
runs:
  using: composite
  steps:
    - {run: "true", shell: bash} # Replace this step, for example with actions/setup-dotnet.
