// A Node HTTP handler that stores one message or an array of them, responds, and then sends and records each.
// `scripts/bench --peers` runs it.

import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { Agent, setGlobalDispatcher } from "undici";
import { claim, claimAll, send, setting } from "./node-sender.js";

/** @import { Message } from "./node-sender.js" */

// The connections limit the requests in flight.
setGlobalDispatcher(new Agent({ connections: Number(setting("BENCH_CONCURRENCY")) }));

createServer(async (request, response) => {
  try {
    const claimed = await store(await text(request));
    response.statusCode = 202;
    response.setHeader("content-type", "application/json");
    response.end(JSON.stringify({ accepted: claimed.map(({ key }) => key) }));
    for (const message of claimed) send(message).catch(console.error);
  } catch (error) {
    console.error(error);
    response.statusCode = 500;
    response.end();
  }
}).listen(Number(setting("BENCH_PORT")), "127.0.0.1");

/**
 * Returns the messages whose keys are new.
 * @param {string} json
 */
async function store(json) {
  /** @type {Message | Message[]} */
  const body = JSON.parse(json);
  if (Array.isArray(body)) return claimAll(body, json);
  return (await claim(body, json)) ? [body] : [];
}
