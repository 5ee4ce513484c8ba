"""Publishes a notification to RabbitMQ, and returns once the broker has confirmed it."""

import json
import os
import sys
from datetime import datetime, timezone

import pika
from pika.exceptions import AMQPError, NackError, UnroutableError

order = sys.argv[1]
notification = {
    "key": f"order/{order}/shipped",
    "to": "+442079460018",
    "text": f"Your order {order} is on its way.",
    # Tells nuncio the message's age, however long it waits in the queue.
    "occurred_at": datetime.now(timezone.utc).isoformat(),
}


def publish():
    with pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])) as connection:
        channel = connection.channel()
        # Without confirms, the broker does not report whether it has the message.
        channel.confirm_delivery()
        channel.basic_publish(
            exchange=os.environ.get("NUNCIO_EXCHANGE", "nuncio"),
            routing_key="sms-transactional",
            body=json.dumps(notification),
            properties=pika.BasicProperties(
                content_type="application/json",
                delivery_mode=pika.DeliveryMode.Persistent,
            ),
            # Without this, the broker also confirms unroutable messages.
            mandatory=True,
        )


for attempt in range(5):
    try:
        publish()
        print(f"published {notification['key']}")
        break
    except UnroutableError:
        sys.exit("unroutable: has nuncio been started with a channel `sms-transactional`?")
    except (AMQPError, NackError) as error:
        # The message may have arrived anyway. The key makes a retry safe.
        print(f"retrying after {error!r}", file=sys.stderr)
else:
    sys.exit("not published")
