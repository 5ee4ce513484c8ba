// What the Node worker and the Node HTTP handler share.

import pg from "pg";
import { request } from "undici";

/** @typedef {{channel: string, key: string, to: string, text: string, metadata: {published_us: string}}} Message */

const providerUrl = setting("BENCH_PROVIDER_URL");
const database = new pg.Pool({ connectionString: setting("BENCH_DATABASE_URL"), max: 16 });

/**
 * Stores a message, and returns whether its key is new. Named queries are prepared once per connection.
 * @param {Message} message
 * @param {string} json
 */
export async function claim(message, json) {
  const { rowCount } = await database.query({
    name: "claim",
    text: "insert into naive (channel, key, content, state) values ($1, $2, $3, 'sending') on conflict do nothing",
    values: [message.channel, message.key, json],
  });
  return rowCount === 1;
}

/**
 * Stores a JSON array of messages in one statement, and returns those whose keys are new.
 * @param {Message[]} messages
 * @param {string} json
 */
export async function claimAll(messages, json) {
  /** @type {pg.QueryResult<{channel: string, key: string}>} */
  const { rows } = await database.query({
    name: "claim-all",
    text: `insert into naive (channel, key, content, state)
           select m ->> 'channel', m ->> 'key', m, 'sending' from jsonb_array_elements($1) m
           on conflict do nothing returning channel, key`,
    values: [json],
  });
  const claimed = new Set(rows.map(({ channel, key }) => `${channel} ${key}`));
  return messages.filter(({ channel, key }) => claimed.delete(`${channel} ${key}`));
}

/**
 * Sends a claimed message, and records that it was sent.
 * @param {Message} message
 */
export async function send(message) {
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
export function setting(name) {
  const value = process.env[name];
  if (value === undefined) throw new Error(`${name} is not set`);
  return value;
}
