"""Copies the opt-outs of other ledgers into one ledger. See docs/operations/scaling.md."""

import json
import os
import sys
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pika
from pika.adapters.blocking_connection import BlockingChannel
from pika.spec import Basic, BasicProperties

# The name of NUNCIO_TOKEN in every ledger's configuration. Events report it as the `source` of this program's changes.
TOKEN_NAME = "relay"


def add_opt_out(change: dict[str, str]) -> str:
    """Returns what was done. Raises `OSError` if it must be retried, which is always safe."""
    if change["source"] == TOKEN_NAME:
        return "skipped: a copy"
    if "to" not in change:
        return "NOT COPIED: the address was pruned or erased"
    body = {"to": change["to"], "category": change.get("category"), "reason": f"{change['reason']} in another ledger"}
    request = Request(
        os.environ["NUNCIO_URL"] + "/v1/suppressions/add",
        data=json.dumps(body).encode(),
        headers={"Content-Type": "application/json", "Authorization": f"Bearer {os.environ['NUNCIO_TOKEN']}"},
    )
    try:
        with urlopen(request, timeout=15):
            return "copied"
    except HTTPError as error:
        # A retry cannot succeed, for example because no channel of this ledger has the category.
        if error.code == 422:
            return f"NOT COPIED: {json.load(error)['detail']}"
        raise


def on_event(channel: BlockingChannel, delivery: Basic.Deliver, _: BasicProperties, event: bytes) -> None:
    while True:
        try:
            print(add_opt_out(json.loads(event)["data"]), flush=True)
            break
        except OSError as error:
            print(f"retrying after {error}", file=sys.stderr)
            channel.connection.sleep(5)
    channel.basic_ack(delivery.delivery_tag or 0)


queue, *exchanges = sys.argv[1:]
channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])).channel()
channel.basic_qos(prefetch_count=10)
channel.queue_declare(queue, durable=True, arguments={"x-queue-type": "quorum"})
for exchange in exchanges:
    channel.exchange_declare(exchange, "topic", durable=True)
    channel.queue_bind(queue, exchange, "nuncio.suppression.added")
channel.basic_consume(queue, on_event)
print("subscribed", flush=True)
channel.start_consuming()
