# An application that is built from a Dockerfile, with a migration, PostgreSQL, and Redis on its image's own volume.
x-app: &app
  build:
    context: ./app
    args:
      VERSION: ${VERSION}
  env_file: app.env

services:
  web:
    <<: *app
    restart: always
    ports:
      - "8082:8000"
    depends_on:
      migrate:
        condition: service_completed_successfully
      note_cache:
        condition: service_started

  migrate:
    <<: *app
    command: [psql, -c, CREATE TABLE IF NOT EXISTS notes (id text)]
    depends_on:
      db:
        condition: service_healthy

  db:
    image: official/postgres
    restart: always
    shm_size: 128mb
    environment:
      POSTGRES_PASSWORD: only-for-tests
    ports:
      - "127.0.0.1:5432:5432"
    volumes:
      - ./data/postgres:/var/lib/postgresql/data
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1]
      interval: 2s
      start_period: 3m

  note_cache:
    image: official/redis
    restart: always
    command: --appendonly yes --appendfsync always
