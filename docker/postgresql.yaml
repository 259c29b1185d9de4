# Adds a PostgreSQL for a sink to compose.yaml. See README.md.
services:
  server:
    environment:
      PGPASSWORD: ${POSTGRES_PASSWORD}

  postgresql:
    image: postgres:15
    environment:
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?set it in .env, as README.md shows}
    ports: ["127.0.0.1:${POSTGRES_PORT:-15432}:5432"]
    volumes: [postgresql:/var/lib/postgresql/data]
    restart: always
    logging: {driver: local}

volumes:
  postgresql:
