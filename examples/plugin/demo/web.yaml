version: 1
name: web
kind: web-servers
members: [a, b, c]
greeting: hello
