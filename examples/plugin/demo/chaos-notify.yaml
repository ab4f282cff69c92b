version: 1
project: web
channels:
  - id: log
    logfile: {path: messages.jsonl}
routes:
  - {id: everything, to: [log]}
