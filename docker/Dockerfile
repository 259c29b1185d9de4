# Builds the images dunlin-server and dunlin-agent:
#   docker build -f docker/Dockerfile --target server .
# By default this compiles the programs. With --build-arg BINARIES=prebuilt it copies them from
# docker/prebuilt/amd64 (arm64 and so on), where `cmake --install --prefix` has put them.
ARG BASE=debian:bookworm-slim

FROM ${BASE} AS binaries
ARG BINARIES=source
SHELL ["/bin/bash", "-euo", "pipefail", "-c"]
WORKDIR /src
COPY cmake/packages.sh cmake/
RUN if [[ $BINARIES == source ]]; then \
      source cmake/packages.sh && apt-get update -q && \
      DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends "${build_packages[@]}"; \
    fi
COPY . .
ARG REVISION=
RUN if [[ $BINARIES == source ]]; then \
      cmake --preset release -DDUNLIN_TESTS=OFF -DDUNLIN_REVISION="$REVISION" && \
      cmake --build --preset release && \
      cmake --install build/release --prefix /dunlin --strip; \
    else \
      cp -r "docker/prebuilt/$(dpkg --print-architecture)" /dunlin; \
    fi

# Leaves out files that our programs do not use, so that the agent adds at most 30 MB to the base.
# An image that runs update-ca-certificates must install openssl again.
FROM ${BASE} AS runtime
RUN apt-get update -q && \
    DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends \
      ca-certificates libcbor0.8 libcpp-httplib0.11 libmodbus5 libpaho-mqtt1.3 libpaho-mqttpp3-1 \
      libcctz2 libprometheus-cpp-core1.0 libsqlite3-0 libssl3 libtomlplusplus3 libzstd1 && \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/cache/debconf/* /var/log/* && \
    rm /usr/bin/openssl /usr/lib/*/libpaho-mqtt3[ac].so* /usr/lib/*/libpaho-mqtt3cs.so* \
      /var/lib/dpkg/info/libssl3*.symbols /var/lib/dpkg/status-old && \
    groupadd --gid 7380 dunlin && \
    useradd --uid 7380 --gid 7380 --no-create-home --home-dir /var/lib/dunlin \
      --shell /usr/sbin/nologin dunlin && \
    install -d -o dunlin -g dunlin -m 0700 /var/lib/dunlin
# The programs look for their configuration in the working directory first.
WORKDIR /var/lib/dunlin
STOPSIGNAL SIGTERM
ARG VERSION=0.4.0
ARG REVISION=
LABEL org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="Apache-2.0"

FROM runtime AS agent
COPY --from=binaries /dunlin/lib/dunlin/dunlin-agent-http.so \
  /dunlin/lib/dunlin/dunlin-agent-tables.so /usr/lib/dunlin/
COPY --from=binaries /dunlin/bin/dunlin-agent /dunlin/bin/dunlin /usr/bin/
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
    DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends \
      libcurl4 libpq5 libsnappy1v5 mosquitto && \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/cache/debconf/* /var/log/* && \
    ln -s dunlin/authority /var/lib/dunlin-authority
COPY --from=binaries /dunlin/lib/dunlin/dunlin-mosquitto.so /usr/lib/dunlin/
COPY --from=binaries /dunlin/bin/dunlin-gateway /dunlin/bin/dunlin /usr/bin/
COPY docker/gateway.toml /etc/dunlin/
LABEL org.opencontainers.image.title="dunlin-server" \
      org.opencontainers.image.description="A fleet's authority, broker and gateway, or a gateway alone"
ENV SQLITE_TMPDIR=/var/lib/dunlin/gateway
# Makes `dunlin server --host localhost` listen where the published ports lead.
ENV container=docker
VOLUME /var/lib/dunlin
EXPOSE 7443 8883
HEALTHCHECK --interval=10s --timeout=10s --start-period=2m CMD ["dunlin-gateway", "healthcheck"]
CMD ["dunlin", "server", "--dir", "/var/lib/dunlin"]
