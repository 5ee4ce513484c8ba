// The inbox of `nuncio dev` in a real browser. The arguments are the URLs of the API and of the inbox.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { chromium } from "playwright-core";

const [api, inbox] = process.argv.slice(2);
const PIXEL = "R0lGODlhAQABAIAAAAAAAP///yH5BAEAAAAALAAAAAABAAEAAAIBRAA7";

/** @param {object} message */
async function post(message) {
  const request = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(message) };
  const response = await fetch(`${api}/v1/notifications`, request);
  assert.equal(response.status, 202, await response.text());
}

const browser = await chromium.launch({
  executablePath: execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim(),
  chromiumSandbox: process.getuid?.() !== 0,
  args: ["--disable-gpu", "--disable-quic"],
});
const context = await browser.newContext();
context.setDefaultTimeout(120_000);
const page = await context.newPage();

// A lost response: the page updates itself, and the person gets one text.
await page.goto(inbox);
await page.getByText("No messages yet.").waitFor();
const twilio = page.getByRole("form", { name: "twilio" });
await twilio.getByRole("button", { name: "Lose the next response" }).click();
await twilio.getByRole("button", { name: "Work normally" }).waitFor();
await page.mouse.move(0, 0);
await post({ channel: "sms-transactional", key: "order/1", to: "+442079460018", text: `<b>${"ж".repeat(70)}` });
const row = page.getByRole("row").filter({ hasText: "order/1" });
await row.getByText("Delivered", { exact: true }).waitFor();
assert.match(await row.innerText(), /<b>ж+\s+SMS, 2 segments/);
await twilio.getByRole("button", { name: "Lose the next response" }).waitFor();
await row.getByRole("link", { name: "order/1" }).click();
assert.match(await page.innerText(".events"), /in doubt/);

// An email shows its styles and inline images, and loads and runs nothing.
/** @type {(string | undefined)[]} */
const requested = [];
const site = createServer((request, response) => {
  requested.push(request.url);
  response.setHeader("content-type", "text/html").end("<script>document.write('Logged ' + 'in')</script>");
}).listen(0, "127.0.0.1");
await once(site, "listening");
const remote = `http://127.0.0.1:${site.address().port}`;
const invoice = Buffer.alloc(3_000_000, "<script>");
await post({
  channel: "email-transactional",
  key: "invoice/1",
  to: "ann@example.org",
  subject: "<i>Rechnung für Ann",
  html: `<meta http-equiv="refresh" content="0; url=${remote}/refresh"><link rel="stylesheet" href="${remote}/style">
    <style>@import "${remote}/import"; h1 { color: rgb(1, 2, 3); background: url(${remote}/background) }</style>
    <h1>Grüße</h1><img alt="logo" src="cid:logo"><img src="${remote}/pixel" onerror="document.body.remove()">
    <script>document.body.remove()</script><iframe src="${remote}/frame"></iframe><a href="${remote}/login">Log in</a>`,
  attachments: [
    { filename: "logo.gif", content_id: "logo", content: PIXEL },
    { filename: "März.html", content: invoice.toString("base64") },
  ],
});
await page.getByRole("link", { name: "Inbox" }).click();
await page.getByRole("link", { name: "<i>Rechnung für Ann" }).click();
await page.waitForURL(/inbox\/2$/);
const email = page.frameLocator("iframe");
const heading = email.getByRole("heading", { name: "Grüße" });
assert.deepEqual(await heading.evaluate((it) => [getComputedStyle(it).color, origin]), ["rgb(1, 2, 3)", "null"]);
assert.equal(await email.getByAltText("logo").evaluate((it) => it.naturalWidth), 1);

const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: "März.html" }).click()]);
assert.ok(readFileSync(await download.path()).equals(invoice));
assert.deepEqual(requested, []);

const [tab] = await Promise.all([context.waitForEvent("page"), email.getByRole("link", { name: "Log in" }).click()]);
await tab.getByText("Logged in").waitFor();

await page.goto(inbox);
await page.getByRole("button", { name: "Reset" }).click();
await page.getByText("No messages yet.").waitFor();

await browser.close();
site.close();
