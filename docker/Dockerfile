# Builds the images dunlin-gateway, dunlin-agent, dunlin-tools and dunlin-postgresql:
#   docker build -f docker/Dockerfile --target gateway .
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

FROM ${BASE} AS runtime
RUN apt-get update -q && \
    DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends \
      ca-certificates libcbor0.8 libcpp-httplib0.11 libmodbus5 libpaho-mqtt1.3 libpaho-mqttpp3-1 \
      libcctz2 libprometheus-cpp-core1.0 libsqlite3-0 libssl3 libtomlplusplus3 && \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/cache/debconf/* /var/log/* && \
    groupadd --gid 7380 dunlin && \
    useradd --uid 7380 --gid 7380 --no-create-home --home-dir /var/lib/dunlin \
      --shell /usr/sbin/nologin dunlin && \
    install -d -o dunlin -g dunlin -m 0700 /var/lib/dunlin
# The root file system may be read-only, so SQLite puts its temporary files beside the database.
ENV SQLITE_TMPDIR=/var/lib/dunlin
USER 7380:7380
STOPSIGNAL SIGTERM
ARG VERSION=0.3.0
ARG REVISION=
LABEL org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="Apache-2.0"

FROM runtime AS gateway
USER root
RUN apt-get update -q && \
    DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends \
      libcurl4 libpq5 libsnappy1v5 && \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/cache/debconf/* /var/log/*
USER 7380:7380
COPY --from=binaries /dunlin/bin/dunlin-gateway /dunlin/bin/dunlin /usr/bin/
COPY docker/gateway /usr/bin/dunlin-start-gateway
COPY docker/gateway.toml /etc/dunlin/
LABEL org.opencontainers.image.title="dunlin-gateway" \
      org.opencontainers.image.description="Stores readings, alone or for a fleet, and answers for them over HTTP"
VOLUME /var/lib/dunlin
EXPOSE 7380 7443
HEALTHCHECK --interval=30s --timeout=10s --start-period=30s \
  CMD ["dunlin-gateway", "healthcheck", "--config", "/etc/dunlin/gateway.toml"]
ENTRYPOINT ["dunlin-start-gateway"]
CMD ["run", "--config", "/etc/dunlin/gateway.toml"]

FROM runtime AS agent
COPY --from=binaries /dunlin/lib/dunlin/dunlin-agent-http.so \
  /dunlin/lib/dunlin/dunlin-agent-tables.so /usr/lib/dunlin/
COPY --from=binaries /dunlin/bin/dunlin-agent /usr/bin/
COPY docker/agent.toml /etc/dunlin/
LABEL org.opencontainers.image.title="dunlin-agent" \
      org.opencontainers.image.description="Keeps a device's readings in its own log and replicates it to gateways"
VOLUME /var/lib/dunlin
HEALTHCHECK --interval=30s --timeout=10s --start-period=30s \
  CMD ["dunlin-agent", "healthcheck", "--config", "/etc/dunlin/agent.toml"]
ENTRYPOINT ["dunlin-agent"]
CMD ["run", "--config", "/etc/dunlin/agent.toml"]

FROM runtime AS postgresql
USER root
RUN mkdir -p /etc/postgresql-common && \
    echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.conf && \
    apt-get update -q && \
    DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends \
      -o Dpkg::Options::=--force-confold postgresql-15 && \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/cache/debconf/* /var/log/*
USER 7380:7380
COPY docker/postgresql /usr/bin/dunlin-postgresql
LABEL org.opencontainers.image.title="dunlin-postgresql" \
      org.opencontainers.image.description="Debian's PostgreSQL with a database for a sink"
ENV PATH=/usr/lib/postgresql/15/bin:$PATH PGHOST=/tmp PGDATABASE=fleet
VOLUME /var/lib/dunlin
EXPOSE 5432
STOPSIGNAL SIGINT
HEALTHCHECK --interval=30s --timeout=10s --start-period=30s CMD ["pg_isready"]
CMD ["dunlin-postgresql"]

# This image also runs the broker, whose plugin needs Debian's libraries.
FROM runtime AS tools
USER root
RUN apt-get update -q && \
    DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends mosquitto && \
    rm -rf /var/lib/apt/lists/* /var/cache/apt/* /var/cache/debconf/* /var/log/*
USER 7380:7380
COPY --from=binaries /dunlin/lib/dunlin/dunlin-mosquitto.so /usr/lib/dunlin/
COPY --from=binaries /dunlin/bin/dunlin /usr/bin/
COPY docker/init /usr/bin/dunlin-init
LABEL org.opencontainers.image.title="dunlin-tools" \
      org.opencontainers.image.description="The fleet's authority and broker: members, certificates, rights"
WORKDIR /
ENTRYPOINT ["dunlin"]
CMD ["--help"]
