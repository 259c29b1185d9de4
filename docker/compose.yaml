# Runs a fleet's server: authority, broker and gateway in one container. See README.md.
name: dunlin

services:
  server:
    image: ${DUNLIN_IMAGE:-dunlin-server}
    build:
      context: ..
      dockerfile: docker/Dockerfile
      target: server
    hostname: server  # names a gateway that has run alone
    command: >-
      dunlin server --dir /var/lib/dunlin
      --host ${DUNLIN_HOST:?set it in .env to the name or address by which devices reach this machine}
      --https-port ${DUNLIN_HTTPS_PORT:-7443} --broker-port ${DUNLIN_BROKER_PORT:-8883}
      --public-port ${DUNLIN_PUBLIC_PORT:-0}
      ${DUNLIN_JOIN:+--join ${DUNLIN_JOIN:-}}
    environment:
      DUNLIN_TRUST_CLOCK: ${DUNLIN_TRUST_CLOCK:-}
    # The server tells devices its ports, so they must be the same inside and outside.
    ports:
      - ${DUNLIN_HTTPS_PORT:-7443}:${DUNLIN_HTTPS_PORT:-7443}
      - ${DUNLIN_BROKER_PORT:-8883}:${DUNLIN_BROKER_PORT:-8883}
    volumes: [data:/var/lib/dunlin]
    # With unless-stopped, the engine takes `kill -s HUP` for a stop, and omits the next start.
    restart: always
    read_only: true
    cap_drop: [ALL]
    cap_add: [CHOWN, DAC_OVERRIDE, FOWNER, KILL, SETGID, SETUID]  # to run programs as other users
    security_opt: [no-new-privileges:true]
    logging: {driver: local}  # rotates the log

volumes:
  data:
