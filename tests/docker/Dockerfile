# Replaces the third-party images of compose.yaml, because the test has no registry. Installs the
# same programs from Debian's packages.
FROM debian:bookworm-slim AS prometheus
RUN apt-get update -q && apt-get install -q -y --no-install-recommends prometheus
ENTRYPOINT ["prometheus"]

# Debian has no Grafana, so this container does nothing.
FROM debian:bookworm-slim AS grafana
CMD ["sleep", "infinity"]
