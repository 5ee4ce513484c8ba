// A Node worker that claims, sends and records each message. `scripts/bench --peers` runs it.

import amqp from "amqplib";
import { claim, send, setting } from "./node-sender.js";

/** @import { Message } from "./node-sender.js" */

const broker = await amqp.connect(setting("BENCH_AMQP_URL"), { noDelay: true });
const channel = await broker.createChannel();

// The prefetch limits the requests in flight.
await channel.prefetch(Number(setting("BENCH_CONCURRENCY")));
await channel.consume(setting("BENCH_QUEUE"), async (delivery) => {
  if (delivery === null) return;
  try {
    const json = delivery.content.toString();
    /** @type {Message} */
    const message = JSON.parse(json);
    if (await claim(message, json)) await send(message);
    channel.ack(delivery);
  } catch (error) {
    console.error(error);
    channel.nack(delivery, false, false);
  }
});
