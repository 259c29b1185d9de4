# Builds the images dunlin-server and dunlin-agent:
#   docker build -f docker/Dockerfile --target server .
# By default this compiles the programs. With --build-arg BINARIES=prebuilt it takes the tree that ./package
# has made on Debian 12.
ARG BASE=debian:bookworm-slim

FROM ${BASE} AS binaries
ARG BINARIES=source
SHELL ["/bin/bash", "-euo", "pipefail", "-c"]
WORKDIR /src
COPY cmake/packages.sh cmake/
RUN if [[ $BINARIES == source ]]; then \
      source cmake/packages.sh && install_missing "${build_packages[@]}"; \
    fi
COPY . .
ARG REVISION=
# Each image needs the libraries that its packages depend on. A container gets its updates as a new
# image, so it does without the updater.
RUN architecture=$(dpkg --print-architecture) && \
    if [[ $BINARIES == source ]]; then DUNLIN_REVISION=$REVISION packaging/tree "$architecture"; fi && \
    cp -r "build/tree/$architecture" /tree && cd /tree && rm dunlin-agent/usr/bin/dunlin-updater && \
    for each in agent gateway; do \
      sed -n 's/^Depends: //p' {dunlin,dunlin-$each}/DEBIAN/control | sed 's/, /\n/g' | grep -E '^z?lib' >$each.libraries; \
    done

FROM ${BASE} AS runtime
COPY --from=binaries /tree/*.libraries /usr/share/dunlin/
RUN apt-get update -q && \
    DEBIAN_FRONTEND=noninteractive xargs -d '\n' -a /usr/share/dunlin/agent.libraries \
      apt-get satisfy -q -y --no-install-recommends ca-certificates && \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/cache/debconf/* /var/log/* && \
    groupadd --gid 7380 dunlin && \
    useradd --uid 7380 --gid 7380 --no-create-home --home-dir /var/lib/dunlin \
      --shell /usr/sbin/nologin dunlin && \
    install -d -o dunlin -g dunlin -m 0700 /var/lib/dunlin
# The programs look for their configuration in the working directory first.
WORKDIR /var/lib/dunlin
STOPSIGNAL SIGTERM
# Makes `dunlin server --host localhost` listen where the published ports lead, and makes each reader
# on an HTTP port need a token.
ENV container=docker
ARG VERSION=0.6.0
ARG REVISION=
LABEL org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="Apache-2.0"

FROM runtime AS agent
COPY --from=binaries /tree/dunlin/usr /tree/dunlin-agent/usr /usr/
LABEL org.opencontainers.image.title="dunlin-agent" \
      org.opencontainers.image.description="Keeps a device's readings in its own log and replicates it to gateways"
# The root file system may be read-only, so SQLite puts its temporary files beside the database.
ENV SQLITE_TMPDIR=/var/lib/dunlin/agent
USER 7380:7380
VOLUME /var/lib/dunlin
HEALTHCHECK --interval=10s --timeout=10s --start-period=2m CMD ["dunlin-agent", "healthcheck"]
CMD ["dunlin", "join", "--foreground", "--dir", "/var/lib/dunlin"]

# The server starts as root, so that gateway and broker can run as users who cannot read the
# authority's key. `dunlin fleet` and `dunlin device` find the authority through the link.
FROM runtime AS server
RUN apt-get update -q && \
    DEBIAN_FRONTEND=noninteractive xargs -d '\n' -a /usr/share/dunlin/gateway.libraries \
      apt-get satisfy -q -y --no-install-recommends mosquitto && \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/cache/debconf/* /var/log/* && \
    ln -s dunlin/authority /var/lib/dunlin-authority
COPY --from=binaries /tree/dunlin/usr /tree/dunlin-gateway/usr /usr/
COPY docker/gateway.toml /etc/dunlin/
LABEL org.opencontainers.image.title="dunlin-server" \
      org.opencontainers.image.description="A fleet's authority, broker and gateway, or a gateway alone"
ENV SQLITE_TMPDIR=/var/lib/dunlin/gateway
VOLUME /var/lib/dunlin
EXPOSE 7443 8883
HEALTHCHECK --interval=10s --timeout=10s --start-period=2m CMD ["dunlin-gateway", "healthcheck"]
CMD ["dunlin", "server", "--dir", "/var/lib/dunlin"]
