"""Publishes a message to RabbitMQ, and exits once the broker has confirmed it."""

import json
import os
import sys
import time
from datetime import datetime, timezone

import pika
from pika.exceptions import UnroutableError

MAX_ATTEMPTS = 7


def publish(message: dict[str, str]) -> None:
    with pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])) as connection:
        channel = connection.channel()
        channel.confirm_delivery()  # basic_publish now waits for the confirm
        channel.basic_publish(
            exchange=os.environ.get("NUNCIO_EXCHANGE", "nuncio"),
            routing_key="sms-transactional",
            body=json.dumps(message),
            properties=pika.BasicProperties(
                content_type="application/json",
                delivery_mode=pika.DeliveryMode.Persistent,
            ),
            mandatory=True,  # raises UnroutableError if no queue takes the message
        )


order = sys.argv[1]
message = {
    "key": f"order/{order}/shipped",
    "to": "+442079460018",
    "text": f"Your order {order} is on its way.",
    "occurred_at": datetime.now(timezone.utc).isoformat(),  # when the order shipped
}

for attempt in range(1, MAX_ATTEMPTS + 1):
    try:
        publish(message)
        break
    except UnroutableError:
        sys.exit("unroutable: has nuncio been started with a channel `sms-transactional`?")
    except Exception as error:  # pika's connection errors have no common base class
        if attempt == MAX_ATTEMPTS:
            raise
        # The message may have arrived anyway. Its key makes a retry safe.
        delay = 2 ** (attempt - 1)
        print(f"retrying in {delay} s after {error!r}", file=sys.stderr)
        time.sleep(delay)
print(f"published {message['key']}")
