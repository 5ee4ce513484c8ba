"""Prints what became of each message on the channel sms-transactional."""

import json
import os

import pika

with pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])) as connection:
    channel = connection.channel()
    # nuncio may not have created the exchange yet, and binding to a missing one fails with 404.
    channel.exchange_declare("nuncio.events", exchange_type="topic", durable=True)
    channel.queue_declare("shop.outcomes", durable=True)
    channel.queue_bind("shop.outcomes", "nuncio.events", routing_key="sms-transactional.*")
    channel.basic_qos(prefetch_count=20)
    print("waiting for outcomes", flush=True)

    for delivery, _, body in channel.consume("shop.outcomes"):
        assert body and delivery and delivery.delivery_tag  # None only with an inactivity_timeout
        event = json.loads(body)
        print(event["data"]["key"], event["type"], flush=True)  # update your own record here
        channel.basic_ack(delivery.delivery_tag)

raise SystemExit("RabbitMQ cancelled the consumer")
