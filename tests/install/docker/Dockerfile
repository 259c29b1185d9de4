# Replaces the third-party images of the Compose files, because the test has no registry. Installs
# the same programs from Debian's packages.
FROM debian:bookworm-slim AS prometheus
RUN apt-get update -q && apt-get install -q -y --no-install-recommends prometheus && \
    install -d -o nobody /prometheus
USER nobody

FROM debian:bookworm-slim AS postgresql
RUN apt-get update -q && apt-get install -q -y --no-install-recommends postgresql-15 && \
    install -d -o postgres /var/lib/postgresql/data
USER postgres
ENV PATH=/usr/lib/postgresql/15/bin:$PATH PGDATA=/var/lib/postgresql/data
STOPSIGNAL SIGINT
CMD if [ ! -e $PGDATA/PG_VERSION ]; then \
      echo "$POSTGRES_PASSWORD" | initdb -E UTF8 --pwfile=/dev/stdin && \
      echo 'host all all all scram-sha-256' >>$PGDATA/pg_hba.conf; \
    fi && exec postgres -h '*'

# Debian has no Grafana. The test sends the requests of its data sources from this container.
FROM debian:bookworm-slim AS grafana
RUN apt-get update -q && apt-get install -q -y --no-install-recommends curl
USER 472
STOPSIGNAL SIGKILL
CMD ["sleep", "infinity"]
