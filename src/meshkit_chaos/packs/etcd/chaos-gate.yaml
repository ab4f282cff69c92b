# The release gate policy: a commit may be released if every scenario has passed on it. See `meshkit-chaos gate check`.
version: 1
match: commit
# The `scenarios` of chaos-project.yaml; add new files to both lists. The upgrade file needs a second version of etcd.
files: ["*chaos-scenarios.yaml", "*chaos-scenarios-data.yaml", "*chaos-scenarios-network.yaml"]
requirements:
  - id: all
    scenarios: ["*"]
# To also block releases when the scheduled nightly run is missing, enable this line:
# nightly: {subject: {trigger: nightly}}
