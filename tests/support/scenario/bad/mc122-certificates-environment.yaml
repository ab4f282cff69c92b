version: 1
name: lab
kind: process
members: [a, b]
ports: [client, peer]
command: [meshd, "--cert=${certificate.crt}"]
logs: [tls/key.pem, tls/cert.pfx]
certificates:
  port: clinet
  lifetime: 5s
  files: {cert: ../cert.pem}
