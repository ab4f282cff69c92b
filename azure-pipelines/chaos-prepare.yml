# This file is yours: `meshkit-chaos pipelines init` never overwrites it.
# Its steps install what your system needs, in the jobs that build or run it.
steps:
  - bash: "true" # Replace this step, for example with the task UseDotNet@2.
    displayName: Prepare
