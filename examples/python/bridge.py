"""Adds the customer to each order event, and passes it to a nuncio channel with rules."""

import json
import os

import pika


def look_up_customer(customer_id: int) -> dict[str, str]:
    """Replace this with your query."""
    return {"name": "Ann", "email": f"customer-{customer_id}@example.org"}


def main() -> None:
    with pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.basic_qos(prefetch_count=20)
        for delivery, _, body in channel.consume(os.environ["ORDER_QUEUE"]):
            # The key and the time stay the event's, so a repeat is a duplicate.
            event = json.loads(body)
            event["customer"] = look_up_customer(event["customer_id"])
            # Raises an exception unless the message is in nuncio's queue.
            channel.basic_publish(
                exchange=os.environ.get("NUNCIO_EXCHANGE", "nuncio"),
                routing_key="order-emails",
                body=json.dumps(event),
                properties=pika.BasicProperties(delivery_mode=pika.DeliveryMode.Persistent),
                mandatory=True,
            )
            # Only now: after a crash before this line, the broker delivers the event again.
            channel.basic_ack(delivery.delivery_tag)


if __name__ == "__main__":
    main()
