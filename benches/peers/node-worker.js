// A Node worker that claims, sends and records each message. `scripts/bench --peers` runs it.

import amqp from "amqplib";
import pg from "pg";
import { request } from "undici";

/** @typedef {{channel: string, key: string, to: string, text: string, metadata: {published_us: string}}} Message */

const providerUrl = setting("BENCH_PROVIDER_URL");
const database = new pg.Pool({ connectionString: setting("BENCH_DATABASE_URL"), max: 16 });
const broker = await amqp.connect(setting("BENCH_AMQP_URL"), { noDelay: true });
const channel = await broker.createChannel();

// The prefetch limits the requests in flight.
await channel.prefetch(Number(setting("BENCH_CONCURRENCY")));
await channel.consume(setting("BENCH_QUEUE"), async (delivery) => {
  if (delivery === null) return;
  try {
    await send(delivery.content.toString());
    channel.ack(delivery);
  } catch (error) {
    console.error(error);
    channel.nack(delivery, false, false);
  }
});

/**
 * Sends a message, unless its key was claimed before. Named queries are prepared once per connection.
 * @param {string} json
 */
async function send(json) {
  /** @type {Message} */
  const message = JSON.parse(json);
  const claim = await database.query({
    name: "claim",
    text: "insert into naive (channel, key, content, state) values ($1, $2, $3, 'sending') on conflict do nothing",
    values: [message.channel, message.key, json],
  });
  if (claim.rowCount === 0) return;

  const response = await request(providerUrl, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({
      to: message.to,
      text: message.text,
      reference: message.key,
      published_us: message.metadata.published_us,
    }),
    headersTimeout: 10_000,
  });
  const { id } = /** @type {{id: string}} */ (await response.body.json());
  if (response.statusCode >= 300) throw new Error(`the provider responded with ${response.statusCode}`);

  await database.query({
    name: "record",
    text: "update naive set state = 'sent', provider_id = $1, updated_at = now() where channel = $2 and key = $3",
    values: [id, message.channel, message.key],
  });
}

/** @param {string} name */
function setting(name) {
  const value = process.env[name];
  if (value === undefined) throw new Error(`${name} is not set`);
  return value;
}
