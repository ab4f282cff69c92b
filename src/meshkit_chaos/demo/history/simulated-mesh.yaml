# A simulated system in virtual time. `meshkit-chaos demo --history` scripts its recovery times for each nightly run.
version: 1
name: simulated-mesh
kind: simulated

members: {count: 3, name: "node-${index}"}
ports: [client]

roles:
  leader:
    http:
      method: POST
      url: http://${member.host}:${member.port.client}/v3/maintenance/status
      body: "{}"
      path: leader
      equals_path: header.member_id

metrics:
  url: http://${member.host}:${member.port.client}/metrics
  every: 250ms

simulated: {election: 1200ms, rejoin: 200ms}
