version: 1
requirements:
  - {id: a, scenarios: [x]}
nightly: {cron: "0 2 * *", timezone: Middle-Earth}
