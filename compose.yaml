# nuncio on one machine, to try it out:
#
#   docker compose up --build
#   docker compose exec worker nuncio publish --channel sms-otp --key login/7 --to +442079460018 --text 'Your code is 1234'
#   docker compose exec worker nuncio explain --channel sms-otp login/7
#   curl 127.0.0.1:8082/v1/notifications -H 'Authorization: Bearer nuncio-trial' --json '{"channel": "email", "key": "order/42", "to": "ann@example.org", "subject": "Your order", "text": "On its way"}'
#
# The console is at http://127.0.0.1:8083, with the same token, nuncio-trial. It is public, so keep every port on 127.0.0.1.
# The sandbox stands in for the provider, so nothing is sent to anyone.
# scripts/services uses only postgres and rabbitmq, on machines where it cannot install packages.
# Volumes from nuncio 0.10.0 or earlier must be replaced: see docs/operations/upgrading.md#compose-volumes.

x-nuncio: &nuncio
  image: nuncio # the sandbox builds it for all
  pull_policy: never
  environment:
    NUNCIO_DATABASE_URL: postgres://postgres@postgres:5432/nuncio?sslmode=disable
    NUNCIO_AMQP_URL: amqp://guest:guest@rabbitmq:5672/%2f
  volumes:
    - ./examples/compose.toml:/etc/nuncio/nuncio.toml:ro
  restart: unless-stopped

services:
  postgres:
    image: postgres:18
    # fsync and synchronous_commit stay on: the delivery guarantees depend on a durable ledger.
    command: ["postgres", "-c", "max_connections=200", "-c", "shared_buffers=256MB"]
    environment:
      POSTGRES_DB: nuncio
      # Reachable only from this machine and the other containers. Use a password anywhere else.
      POSTGRES_HOST_AUTH_METHOD: trust
    ports: ["127.0.0.1::5432"] # any free port; `docker compose port postgres 5432` names it
    volumes: ["postgres:/var/lib/postgresql"] # the data is in 18/docker
    healthcheck:
      # Over TCP, because the Unix socket already responds while the image is initialising the database.
      test: ["CMD", "pg_isready", "-h", "127.0.0.1", "-U", "postgres", "-d", "nuncio"]
      interval: 2s
      timeout: 5s
      retries: 30

  rabbitmq:
    image: rabbitmq:4.3
    hostname: rabbitmq # part of the node name, which locates its data after a restart
    ports: ["127.0.0.1::5672"]
    volumes: ["rabbitmq:/var/lib/rabbitmq"]
    healthcheck:
      # The broker opens its port when it is ready. RabbitMQ's own health check would constantly use a sixth of a core.
      test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/5672"]
      interval: 2s
      timeout: 5s
      retries: 60

  sandbox:
    <<: *nuncio
    build:
      context: .
      args: { PROFILE: release, FEATURES: "" } # the production build needs far more time and memory
    environment: {}
    volumes: []
    command: ["sandbox", "--listen", "0.0.0.0:8025"]
    ports: ["127.0.0.1:8025:8025"]

  worker:
    <<: *nuncio
    ports:
      - "127.0.0.1:8080:8080" # /livez, /readyz, /metrics
      - "127.0.0.1:8082:8082" # the HTTP API
      - "127.0.0.1:8083:8083" # the console
    # Longer than the worker's shutdown_grace, so that requests in flight are settled.
    stop_grace_period: 1m
    depends_on: &ready
      postgres: { condition: service_healthy }
      rabbitmq: { condition: service_healthy }
      sandbox: { condition: service_started }

  reconcile:
    <<: *nuncio
    entrypoint: ["reconcile"]
    command: ["--config", "/etc/nuncio/nuncio.toml", "--every", "30s"]
    depends_on:
      <<: *ready
      worker: { condition: service_started } # it creates the ledger's tables

volumes:
  postgres:
  rabbitmq:
