"""Failure tests on a RabbitMQ cluster and replicated Postgres. Run them with scripts/cluster."""
