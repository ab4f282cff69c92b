# The helper that shapes links: a shell, nft and tc, and nothing else.
FROM debian:12-slim AS packages
RUN apt-get update && apt-get install -y --no-install-recommends iproute2 nftables
COPY gather.sh /
RUN sh /gather.sh /image

FROM scratch
COPY --from=packages /image /
