version: 1
requirements:
  - {id: all, scenarios: ["*"], clusters: [eu-1, "us-*", "ap-1, ap-2"]}
