# The image for `helper_image` in a Kubernetes environment. See docs/systems/kubernetes.md.
FROM debian:12-slim
RUN apt-get update && apt-get install -y --no-install-recommends iproute2 nftables python3 && rm -rf /var/lib/apt/lists/*
