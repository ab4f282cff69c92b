version: 1
name: shop
kind: process
vars: {attempts: "5", timeout: "0.2"}
members: [shop]
ports: [http]
command:
  - python3
  - ${environment.dir}/shop.py
  - ${member.port.http}
  - http://${proxy.api.host}:${proxy.api.port}/price
  - ${var.attempts}
  - ${var.timeout}
ready: {http: {url: "http://${member.host}:${member.port.http}/"}}
dependencies:
  - name: api
    command: [python3, "${environment.dir}/api.py", "${member.port.http}"]
    ports: [http]
proxies:
  api: {protocol: http}
