// Sends invented messages through `nuncio dev`, and photographs its console. Run it through scripts/screenshots.
// The arguments are the file with the output of `nuncio dev --json`, and the directory for the pictures.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "playwright-core";

/** @typedef {{ channel: string, key: string, to: string, text: string, subject?: string, send_at?: string }} Message */

/** Like every number here, it is in a range that is reserved for fiction. */
const CUSTOMER = "+442079460018";
/** Enough for a chart without gaps. Each needs its own number, and London's fictional range has 1,000. */
const BACKGROUND_MESSAGES = 900;
/** Well above the 3 to 6 failures after which nuncio reports a route. */
const FAILING_MESSAGES = 12;
/** Generous, for a debug build on a busy machine. */
const TIMEOUT_MS = 180_000;

const [readyFile, images] = process.argv.slice(2);
/** @type {{ api: string, inbox: string, database: string }} */
const dev = JSON.parse(readFileSync(readyFile, "utf8"));

// Otherwise Playwright closes the browser on these signals, and the script carries on.
for (const signal of ["SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(130));
const browser = await chromium.launch({
  executablePath: execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim(),
  chromiumSandbox: process.getuid?.() !== 0,
  args: [
    "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync",
  ],
});
const page = await browser.newPage({ baseURL: dev.inbox, colorScheme: "light", timezoneId: "UTC" });
page.setDefaultTimeout(TIMEOUT_MS);

try {
  await logIn();
  await writeToCustomer();
  await page.goto("/inbox");
  await photograph("inbox", 1280, 760);

  await page.getByRole("searchbox").fill(CUSTOMER);
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: CUSTOMER }).waitFor();
  await photograph("recipient", 1280, 780);

  await fillLastHour();
  await breakRoute();
  await openOverview();
  await photograph("console", 1360, 1110);
  await photograph("phone", 390, 844);
} finally {
  await browser.close();
}

async function logIn() {
  await page.goto("/login?then=/inbox");
  await page.getByLabel("Your name").fill("ann");
  await page.getByRole("button", { name: "Continue" }).click();
  await page.getByRole("heading", { name: "Inbox" }).waitFor();
}

/** Sends one customer a few messages with different outcomes. */
async function writeToCustomer() {
  const order = { channel: "sms-transactional", to: CUSTOMER };
  const code = { channel: "sms-codes", to: CUSTOMER };
  await send([{ ...order, key: "order/42/shipped", text: "Order 42 has shipped" }]);
  await setFault("undelivered");
  await send([{ ...code, key: "login/1", text: "Your code is 481516" }]);
  await setFault("none");
  await send([{ ...code, key: "login/2", text: "Your code is 234200" }]);
  await send([{ ...order, key: "order/42/arrived", text: "Order 42 has arrived" }]);
  // The README's example.
  const email = { channel: "email-transactional", to: "ann@example.org" };
  await send([{ ...email, key: "order/42", subject: "Shipped", text: "On its way" }]);
  const tomorrow = new Date(Date.now() + 24 * 3600 * 1000).toISOString();
  await send([{ channel: "sms-marketing", key: "sale/1", to: CUSTOMER, text: "Sale on Friday", send_at: tomorrow }]);
}

/** Sends ordinary traffic, and backdates it, so that the chart need not take an hour to fill. */
async function fillLastHour() {
  const channels = ["email-transactional", "sms-transactional", "email-transactional", "sms-codes", "email-marketing"];
  await send(
    Array.from({ length: BACKGROUND_MESSAGES }, (_, index) => {
      const channel = channels[index % channels.length];
      const message = { channel, key: `background/${index}`, text: "Hello" };
      if (channel.startsWith("sms")) return { ...message, to: `+442079460${100 + index}` };
      return { ...message, to: `customer${index}@example.org`, subject: "Hello" };
    }),
  );
  const columns = ["accepted_at", "first_request_at", "last_request_at", "settled_at", "delivery_at"];
  // Without `stats_state`, the worker counts everything again.
  query(`
    update entry set ${columns.map((column) => `${column} = ${column} - age`).join(", ")}
    from (select id, abs(hashtext(key) % 3600) * interval '1 s' as age from entry where key like 'background/%') ages
    where entry.id = ages.id;
    delete from stats_state`);
}

/** Makes Twilio accept texts to France without delivering them. */
async function breakRoute() {
  await setFault("undelivered");
  await send(
    Array.from({ length: FAILING_MESSAGES }, (_, index) => ({
      channel: "sms-transactional",
      key: `order/${100 + index}/shipped`,
      to: `+3363998${1000 + index}`,
      text: "Votre commande est en route",
    })),
  );
}

/** Opens the overview, with the last hour's chart, once it has the incident and the final counts. */
async function openOverview() {
  await waitUntil("the statistics are current", async () => {
    const counted = query(`select sum(count) from stats_rollup
      where seconds = 60 and detail = 0 and status = 'accepted'`);
    return counted === query("select count(*) from entry") && query("select count(*) from stats_change") === "0";
  });
  await waitUntil("the overview shows an incident", async () => {
    await page.goto("/");
    return (await page.getByRole("link", { name: "View incident" }).count()) > 0;
  });
  await page.getByRole("link", { name: "1h", exact: true }).click();
  await page.getByText("per minute").first().waitFor();
}

/**
 * Posts the messages, and waits for the receipt of each that is not scheduled.
 * @param {Message[]} messages
 */
async function send(messages) {
  for (const message of messages) {
    const request = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(message) };
    const response = await fetch(`${dev.api}/v1/notifications`, request);
    assert.equal(response.status, 202, await response.text());
  }
  const pending = "select count(*) from entry where send_at is null and delivery is null";
  await waitUntil("every message has a receipt", async () => query(pending) === "0");
}

/** @param {"undelivered" | "none"} fault */
async function setFault(fault) {
  const inbox = /** @type {{ form: string }} */ (await (await fetch(`${dev.inbox}.json`)).json());
  const body = new URLSearchParams({ form: inbox.form, provider: "twilio", fault });
  const response = await fetch(`${dev.inbox}/faults.json`, { method: "POST", body });
  assert.ok(response.ok, await response.text());
}

/**
 * @param {string} name
 * @param {number} width
 * @param {number} height
 */
async function photograph(name, width, height) {
  const path = `${images}/${name}.png`;
  await page.setViewportSize({ width, height });
  // The other pictures stand for production, whose menu has no inbox.
  if (name !== "inbox") await page.evaluate(`document.querySelector("nav a[href='/inbox']")?.remove()`);
  await page.mouse.move(0, 0);
  await page.evaluate("scrollTo(0, 0)");
  await page.screenshot({ path });
  console.log(path);
}

/**
 * @param {string} sql
 * @returns {string}
 */
function query(sql) {
  return execFileSync("psql", ["--no-psqlrc", "-qAt", "-c", sql, dev.database], { encoding: "utf8" }).trim();
}

/**
 * @param {string} description
 * @param {() => Promise<boolean>} condition
 */
async function waitUntil(description, condition) {
  const deadline = Date.now() + TIMEOUT_MS;
  while (!(await condition())) {
    assert.ok(Date.now() < deadline, `timed out waiting until ${description}`);
    await sleep(500);
  }
}
