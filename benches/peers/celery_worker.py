"""A Celery worker that claims, sends and records each message. `scripts/bench --peers` runs it."""

import os
from typing import Any

import requests
from celery import Celery
from kombu import Queue
from psycopg.types.json import Jsonb
from psycopg_pool import ConnectionPool
from requests.adapters import HTTPAdapter

CONCURRENCY = int(os.environ["BENCH_CONCURRENCY"])
PROVIDER_URL = os.environ["BENCH_PROVIDER_URL"]

app = Celery(broker=os.environ["BENCH_AMQP_URL"])
app.conf.update(
    task_queues=[Queue(os.environ["BENCH_QUEUE"], no_declare=True)],
    task_acks_late=True,
    task_ignore_result=True,
    worker_enable_remote_control=False,
    # Threads are faster than prefork and gevent for this task.
    worker_pool="threads",
    worker_concurrency=CONCURRENCY,
    # With the default of 4, the threads run out of work while acks wait for the event loop.
    worker_prefetch_multiplier=64,
)

database = ConnectionPool(os.environ["BENCH_DATABASE_URL"], max_size=8, kwargs={"autocommit": True}, open=True)

provider = requests.Session()
provider.mount("http://", HTTPAdapter(pool_maxsize=CONCURRENCY))
# Skips the search for proxy settings on each request.
provider.trust_env = False


def send(message: dict[str, Any]) -> None:
    """Send a message, unless its key was claimed before."""
    with database.connection() as connection:
        claim = connection.execute(
            "insert into naive (channel, key, content, state) values (%s, %s, %s, 'sending') on conflict do nothing",
            (message["channel"], message["key"], Jsonb(message)),
        )
        if claim.rowcount == 0:
            return

    body = {
        "to": message["to"],
        "text": message["text"],
        "reference": message["key"],
        "published_us": message["metadata"]["published_us"],
    }
    response = provider.post(PROVIDER_URL, json=body, timeout=10)
    response.raise_for_status()

    with database.connection() as connection:
        connection.execute(
            "update naive set state = 'sent', provider_id = %s, updated_at = now() where channel = %s and key = %s",
            (response.json()["id"], message["channel"], message["key"]),
        )


app.task(name="send")(send)
