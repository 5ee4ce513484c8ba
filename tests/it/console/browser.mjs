// Console scenarios in a real browser. tests/it/console/browser.rs prepares the ledger, passes the fixture in
// CONSOLE_TEST, and checks the ledger afterwards.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { chromium } from "playwright-core";

const fixture = JSON.parse(process.env.CONSOLE_TEST);
const consoleUrl = fixture.address;
const root = process.getuid?.() === 0;
const browser = await chromium.launch({
  executablePath: execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim(),
  chromiumSandbox: !root,
  args: [
    "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync",
  ],
});

const sessions = {};

/** Opens a logged-in page in a new browser context. JavaScript is off by default: the console must work without it. */
async function logIn(token, options = {}) {
  const context = await browser.newContext({ baseURL: consoleUrl, javaScriptEnabled: false, ...options });
  context.setDefaultTimeout(60_000);
  if (sessions[token]) await context.addCookies(sessions[token]);
  const page = await context.newPage();
  await page.goto("/suppression");
  if (!sessions[token]) {
    await page.getByLabel("Your token").fill(token);
    await page.keyboard.press("Enter");
    await page.getByRole("heading", { name: "Suppression list" }).waitFor();
    sessions[token] = await context.cookies();
  }
  return page;
}

async function find(page, query) {
  await page.getByRole("searchbox").fill(query);
  await page.keyboard.press("Enter");
}

async function decide(page, action, button, reason) {
  await page.getByText(action).click();
  const form = page.locator("details[open]");
  await form.getByLabel("Reason").fill(reason);
  await form.getByRole("button", { name: button }).click();
}

const tasks = {
  async "a notification is found, inspected and closed"() {
    const page = await logIn(fixture.ann);
    await find(page, "order-1");
    await page.getByRole("heading", { name: "order-1" }).waitFor();
    assert.match(await page.textContent("main"), /Next step\. (Decide from sms's log|sms's log cannot be proved current)/);
    assert.ok(!(await page.content()).includes("918273"));
    await page.getByRole("button", { name: "Show recipient and content" }).click();
    assert.match(await page.textContent("pre"), /918273/);
    assert.match(await page.textContent(".events"), /content shown to ann/);
    await decide(page, "To close it without sending it again", "Close it", "the code was valid for ten minutes");
    await page.getByText("It is closed, and will not be sent again.").waitFor();
    await page.getByRole("link", { name: "System" }).click();
    await page.getByRole("link", { name: "Decisions" }).click();
    assert.match(await page.textContent("main"), /the code was valid for ten minutes/);
  },

  async "the second of two concurrent decisions is declined with a notice"() {
    const [first, second] = [await logIn(fixture.ann), await logIn(fixture.ann)];
    for (const page of [first, second]) await find(page, "order-2");
    await decide(first, "To close it without sending it again", "Close it", "first");
    await first.getByText("It is closed").waitFor();
    await decide(second, "To send it again, even if that makes a duplicate", "Send it again", "second");
    await second.getByText("Nothing was changed.").waitFor();
    assert.match(await second.textContent(".notice"), /ann closed it, and it is now unconfirmed/);
  },

  async "a bulk resend of 800 skips and lists the row that changed"() {
    const page = await logIn(fixture.ann);
    await page.getByRole("link", { name: "Overview", exact: true }).click();
    // A channel's parked notifications are one incident, with a finding for each cause.
    for (const folded of await page.locator("details.folded > summary").all()) await folded.click();
    const problem = page.getByRole("listitem").filter({ hasText: "800 notifications parked" }).last();
    await problem.getByRole("heading", { name: "800 parked on sms" }).waitFor();
    await problem.getByRole("link", { name: "Decide" }).click();
    await page.getByRole("heading", { name: "Decide about all 800" }).waitFor();
    await page.getByText("Send them again, even if that makes duplicates").click();
    const form = page.locator("details[open]").filter({ hasText: "Send them again" });
    await form.getByLabel("Reason").fill("the provider lost them");
    await form.getByRole("button", { name: "Preview the changes" }).click();
    await page.getByRole("heading", { name: "Send 800 notifications again?" }).waitFor();
    assert.match(await page.textContent("main"), /up to 800 recipients get a duplicate/);

    // Another operator closes one of them while the confirmation is open.
    const other = await logIn(fixture.ann);
    await find(other, "many-17");
    await decide(other, "To close it without sending it again", "Close it", "they have called");
    await other.getByText("It is closed").waitFor();

    await page.getByRole("button", { name: "Send 800 notifications again" }).click();
    await page.getByRole("heading", { name: "799 of 800 notifications changed" }).waitFor();
    assert.match(await page.textContent("main"), /many-17: ann closed it/);
    await page.getByRole("link", { name: "System" }).click();
    await page.getByRole("link", { name: "Decisions" }).click();
    const line = page.getByRole("row").filter({ hasText: "the provider lost them" });
    assert.equal(await line.count(), 1);
  },

  async "a provider export marks notifications as sent"() {
    const page = await logIn(fixture.ann);
    await page.goto("/list?cause=in_progress");
    await page.getByText("Decide from a provider export").click();
    const form = page.locator("details[open]");
    const lines = fixture.proved.map((key) => `${key},delivered`);
    const buffer = Buffer.from(["reference,status", ...lines].join("\r\n"));
    await form.getByLabel(/^The file/).setInputFiles({ name: "support.csv", mimeType: "text/csv", buffer });
    await form.getByLabel("Reason").fill("ticket 7");
    await form.getByRole("button", { name: "Preview the changes" }).click();
    await page.getByText("2 sent, 1 left as they are, 0 unmatched").waitFor();
    await page.getByRole("button", { name: "Mark 2 notifications as sent" }).click();
    await page.getByRole("heading", { name: "2 notifications changed" }).waitFor();
  },

  async "a phone number finds all of the recipient's notifications"() {
    const page = await logIn(fixture.ann);
    await find(page, "+44 20 7946 0999");
    await page.getByRole("heading", { name: "2 notifications" }).waitFor();
    assert.match(await page.textContent("main"), /it was published 2 times/);
  },

  async "a channel is paused and resumed"() {
    const page = await logIn(fixture.ann);
    await page.goto("/channels/sms");
    const top = async (locator) => (await locator.boundingBox()).y;
    assert.ok((await top(page.getByText("Pause channel sms"))) < (await top(page.locator(".tiles").first())));
    await page.getByText("Pause channel sms").click();
    const form = page.locator("details[open]");
    await form.getByLabel("Reason").fill("wrong texts");
    await form.getByLabel("Duration").fill("2h");
    await form.getByRole("button", { name: "Pause sms" }).click();
    const paused = page.getByRole("listitem").filter({ hasText: "by ann: wrong texts" });
    await paused.getByRole("button", { name: "Resume" }).click();
    await page.getByText("Sending resumes within 2 seconds").waitFor();
    assert.equal(await paused.count(), 0);
  },

  async "a read-only user sees details but no action forms"() {
    const page = await logIn(fixture.bob);
    assert.match(await page.textContent("header"), /bob read-only/);
    await find(page, "order-3");
    await page.getByRole("heading", { name: "order-3" }).waitFor();
    assert.equal(await page.locator("main form").count(), 0);
    for (const path of ["/", "/list", "/channels/sms"]) {
      await page.goto(path);
      assert.equal(await page.locator("main form[method=post]").count(), 0, path);
    }
  },

  async "markup in every field is shown as text"() {
    const page = await logIn(fixture.ann, { javaScriptEnabled: true });
    const errors = [];
    page.on("dialog", (dialog) => (errors.push(dialog.message()), dialog.dismiss()));
    page.on("pageerror", (error) => errors.push(String(error)));
    page.on("console", (message) => message.type() === "error" && errors.push(message.text()));
    const detailPage = `/notifications/${fixture.withMarkup}`;
    for (const path of [detailPage, "/list", "/decisions", "/quarantine", "/quarantine/1", "/workers", "/stats", "/"]) {
      await page.goto(path);
      assert.equal(await page.locator("main script, main img, main b, main iframe").count(), 0, path);
    }
    await page.goto(detailPage);
    await page.getByRole("button", { name: "Show recipient and content" }).click();
    assert.match(await page.textContent("pre"), /<img src=x onerror=alert\(2\)>/);
    assert.match(await page.textContent("h1"), /<script>alert\(1\)<\/script>/);
    assert.match(await page.textContent("main"), /<b>refused<\/b>/);
    assert.deepEqual(errors, []);
  },

  async "times are shown in the viewer's zone and in UTC"() {
    const page = await logIn(fixture.ann, { javaScriptEnabled: true, timezoneId: "Asia/Kolkata" });
    await page.goto("/list");
    await page.getByText("Times are in Asia/").waitFor();
    const time = page.locator("td time").first();
    const utc = new Date(await time.getAttribute("datetime"));
    const local = new Date(utc.getTime() + 5.5 * 3600_000).toISOString().slice(11, 19);
    assert.ok((await time.textContent()).includes(local));
    assert.ok((await time.textContent()).includes(`${utc.toISOString().slice(11, 19)} UTC`));
  },

  async "an error comes with the form that corrects it"() {
    const page = await logIn(fixture.ann);
    await page.goto("/list?cause=server_error");
    await page.getByText("Close them, and never send them again").click();
    const form = page.locator("details.decide[open]");
    await form.getByLabel("Reason").fill('"><b>ticket 8');
    await form.getByText("Narrow the selection").click();
    await form.getByLabel("Phase").fill("sent");
    await form.getByRole("button", { name: "Preview the changes" }).click();
    assert.match(await page.getByRole("alert").textContent(), /omit “Phase”/);
    assert.equal(await page.getByLabel("Reason").inputValue(), '"><b>ticket 8');
    await page.getByLabel("Phase").fill("");
    await page.getByRole("button", { name: "Preview the changes" }).click();
    await page.getByRole("button", { name: /^Close 1 notification/ }).waitFor();

    await find(page, "020 7946 0999");
    await page.getByLabel("Region").fill("GB");
    await page.getByRole("button", { name: "Search again" }).click();
    await page.getByRole("heading", { name: "2 notifications" }).waitFor();
  },

  async "a recipient's page fits a desktop and a phone, with its content shown"() {
    const page = await logIn(fixture.ann);
    await find(page, "+442079460018");
    await page.getByRole("button", { name: "Show texts" }).click();
    await page.getByText("records that you viewed it").waitFor();
    for (const width of [1280, 800, 360]) {
      await page.setViewportSize({ width, height: 800 });
      assert.equal(await page.evaluate("document.documentElement.scrollWidth"), width);
    }
  },

  async "the header and the menu take at most a seventh of a phone's screen"() {
    const page = await logIn(fixture.ann, { javaScriptEnabled: true, viewport: { width: 360, height: 700 } });
    await page.goto("/");
    assert.equal(await page.locator(".pages a").count(), 5);
    assert.ok((await page.locator("main").boundingBox()).y <= 100);
    await find(page, "order-3");
    await page.getByRole("heading", { name: "order-3" }).waitFor();
  },

  async "a list begins with its outcomes and its rows, on a desktop and a phone"() {
    const page = await logIn(fixture.ann);
    for (const path of ["/list", "/list?phase=any"]) {
      await page.goto(path);
      assert.match(await page.textContent("main .chips, main .tabs"), /parked/);
      for (const width of [1280, 360]) {
        await page.setViewportSize({ width, height: 800 });
        assert.equal(await page.evaluate("document.documentElement.scrollWidth"), width);
        assert.ok((await page.locator(".rows tbody tr").first().boundingBox()).y < 550, `${path} ${width}`);
      }
    }
    await page.locator(".filters > summary").click();
    await page.getByRole("combobox", { name: "Phase" }).selectOption("parked");
    await page.getByRole("button", { name: "Show", exact: true }).click();
    await page.waitForURL(/phase=parked/);
    assert.match(await page.textContent(".rows tbody tr"), /May have been sent/);
  },

  async "the next page of a recipient is requested without the recipient in the URL"() {
    const page = await logIn(fixture.ann);
    await find(page, "+442079460018");
    await page.getByRole("link", { name: "Next page" }).click();
    await page.getByRole("link", { name: "First page" }).waitFor();
    assert.doesNotMatch(page.url(), /2079460018/);
  },

  async "auto-refresh keeps details and focus, and stops while paused, idle or in use"() {
    const page = await logIn(fixture.ann, { javaScriptEnabled: true });
    await page.clock.install();
    await page.addInitScript(() => {
      const original = fetch;
      window.requests = 0;
      window.fetch = (...args) => (window.requests++, original(...args));
    });
    await page.goto("/channels/sms");
    const control = page.locator("#refresh");
    const assertRefreshes = async () => {
      await page.locator("h1").evaluate((heading) => heading.classList.add("old"));
      await page.clock.fastForward("01:00");
      await page.locator("h1:not(.old)").waitFor();
    };
    const assertSuspended = async (state, time = "01:00") => {
      const before = await page.evaluate("requests");
      await page.clock.fastForward(time);
      await control.getByText(state).waitFor();
      assert.equal(await page.evaluate("requests"), before, state);
    };
    await page.getByText("Backlog as a table").press("Enter");
    await assertRefreshes();
    assert.equal(await page.textContent("details[open] > summary:focus"), "Backlog as a table");
    await page.locator("h1").selectText();
    await assertSuspended("In use");
    await page.evaluate("getSelection().removeAllRanges()");
    await control.getByRole("button", { name: "Turn refresh off" }).click();
    await assertSuspended("Refresh off, as of");
    await control.getByRole("button", { name: "Turn refresh on" }).click();
    await assertRefreshes();
    await assertSuspended("Idle", "31:00");
    await page.getByText("Pause channel sms").click();
    await page.locator("details[open]").getByLabel("Reason").fill("half a sentence");
    await page.getByText("Pause channel sms").click();
    await assertSuspended("In use");

    await page.reload();
    await page.context().clearCookies();
    await page.clock.fastForward("01:00");
    await page.getByLabel("Your token").waitFor();
  },

  async "a form on another site is refused"() {
    const page = await logIn(fixture.ann);
    const fields = { decision: "close", attempt: 2, reason: "not mine" };
    const inputs = Object.entries(fields).map(([name, value]) => `<input name="${name}" value="${value}">`);
    const action = `${consoleUrl}/notifications/${fixture.csrfTarget}/decide`;
    const site = createServer((_, response) => {
      response.setHeader("content-type", "text/html");
      response.end(`<form method="post" action="${action}">${inputs.join("")}<button>Win</button></form>`);
    });
    await new Promise((listening) => site.listen(0, "127.0.0.1", listening));
    // Browsers ignore ports when comparing sites, so the cookie is sent.
    await page.goto(`http://127.0.0.1:${site.address().port}/`);
    await page.getByRole("button", { name: "Win" }).click();
    await page.getByText("Cross-site request rejected (CSRF protection); nothing was changed.").waitFor();
    site.close();
  },
};

/** Submits a form twice, so that both requests reach the console, and the page shows the second response. */
async function doubleClick(page, button) {
  await page.route("**/*", async (route) => {
    if (route.request().method() === "POST") await route.fetch({ maxRedirects: 0 });
    await route.continue();
  }, { times: 1 });
  await button.click();
}

/** Opens a download in LibreOffice Calc, and returns the values that it shows, by row. */
async function openInCalc(page, control) {
  const [download] = await Promise.all([page.waitForEvent("download"), control.click()]);
  const name = download.suggestedFilename();
  await download.saveAs(`${fixture.folder}/${name}`);
  // A filter's options are the separator, the quote and the encoding, where 76 is UTF-8. For CSV, Calc asks its user.
  const input = name.endsWith(".csv") ? ["--infilter=Text - txt - csv (StarCalc):44,34,76"] : [];
  execFileSync("soffice", [
    `-env:UserInstallation=file://${fixture.folder}/calc`, "--headless", ...input,
    "--convert-to", "tsv:Text - txt - csv (StarCalc):9,,76", "--outdir", fixture.folder, `${fixture.folder}/${name}`,
  ], { env: { ...process.env, LC_ALL: "C.UTF-8" } });
  const text = readFileSync(`${fixture.folder}/notifications.tsv`, "utf8");
  return text.trimEnd().split("\n").map((line) => line.split("\t"));
}

const navigation = {
  async "a double click resends once and says so, also after a reload"() {
    const page = await logIn(fixture.ann);
    await find(page, "twice");
    await page.getByText("To send it again, even if that makes a duplicate").click();
    await page.locator("details[open]").getByLabel("Reason").fill("it never arrived");
    await doubleClick(page, page.getByRole("button", { name: "Send it again" }));
    await page.getByRole("status").waitFor();
    assert.doesNotMatch(await page.textContent("main"), /Nothing was changed/);
    assert.equal((await page.reload()).request().method(), "GET");
    assert.equal(await page.locator(".events li").filter({ hasText: "it never arrived" }).count(), 1);
  },

  async "an outdated page cannot undo a colleague's decision"() {
    const [first, second] = [await logIn(fixture.ann), await logIn(fixture.colleague)];
    for (const page of [first, second]) await find(page, "contested");
    await decide(first, "To close it without sending it again", "Close it", "they have called");
    await first.getByText("It is closed, and will not").waitFor();
    await decide(second, "To send it again, even if that makes a duplicate", "Send it again", "second");
    assert.match(await second.locator(".notice").first().textContent(), /\bann\b/);
  },

  async "the second of two bulk decisions changes nothing, and Back leads to a page"() {
    const [first, second] = [await logIn(fixture.ann), await logIn(fixture.colleague)];
    for (const [page, action] of [[first, "Close them, and never"], [second, "Send them again, even if"]]) {
      await page.goto("/list?cause=in_progress");
      await decide(page, action, "Preview the changes", "ticket 7");
    }
    await doubleClick(first, first.getByRole("button", { name: /^Close 2 notifications/ }));
    await first.getByRole("heading", { name: /^2 .*changed/ }).waitFor();
    await second.getByRole("button", { name: "Send 2 notifications again" }).click();
    await second.getByRole("heading", { name: /^0 .*changed/ }).waitFor();
    assert.match(await second.getByRole("listitem").filter({ hasText: "bulk-1" }).textContent(), /\bann\b/);
    assert.ok((await first.goBack()).ok());
  },

  async "Back and reload work between a recipient and a message, and no URL has the address"() {
    const page = await logIn(fixture.ann, { javaScriptEnabled: true });
    const urls = [];
    page.on("request", (request) => urls.push(request.url()));
    const recipient = page.getByRole("heading", { name: "+442079460018" });
    await find(page, "+44 20 7946 0018");
    await page.getByLabel("Reason").fill("asked by phone");
    await page.getByRole("button", { name: "Opt out" }).click();
    await page.getByRole("status").getByText("Added.").waitFor();
    assert.equal((await page.reload()).request().method(), "GET");
    await page.getByRole("button", { name: "Show texts" }).click();
    await page.getByText("records that you viewed it").waitFor();
    await page.getByRole("link", { name: "Zoë" }).click();
    await page.getByRole("link", { name: "All messages to this recipient" }).click();
    await page.getByText("The recipient is masked").waitFor();
    await page.goBack();
    await page.getByRole("heading", { name: "Zoë" }).waitFor();
    await page.goBack();
    await recipient.waitFor();
    assert.deepEqual(urls.filter((url) => /7946.{0,3}0018/.test(url)), []);
  },

  async "messages from RabbitMQ are released and dropped in bulk"() {
    const page = await logIn(fixture.ann);
    await page.goto("/quarantine");
    await page.getByRole("link", { name: "2 with reason too_old_to_know" }).click();
    await page.getByLabel("As new").check();
    await doubleClick(page, page.getByRole("button", { name: "Release these 2" }));
    assert.equal(await page.getByRole("status").textContent(), "Released 2 messages.");
    assert.match(page.url(), /reason=too_old_to_know/);
    await page.getByRole("link", { name: "Show all" }).click();
    await decide(page, "Drop these 2 with reason not_json", "Drop these 2", "the producer is fixed");
    assert.equal(await page.getByRole("status").textContent(), "Dropped 2 messages.");
    await page.reload();
    await page.getByText("Nothing is in quarantine.").waitFor();
    await find(page, "broken/old-1");
    await page.getByRole("heading", { name: "Dropped from quarantine" }).waitFor();
  },

  async "LibreOffice shows an export's keys and numbers as text"() {
    const page = await logIn(fixture.ann);
    await page.goto("/list?cause=server_error");
    await page.getByText("Export with full recipients").click();
    for (const format of ["Excel", "CSV"]) {
      const [header, ...rows] = await openInCalc(page, page.getByRole("button", { name: `${format} with recipients` }));
      // In CSV, an apostrophe marks a value as text.
      const column = (name) => rows.map((row) => row[header.indexOf(name)].replace(format === "CSV" ? /^'/ : /^/, ""));
      assert.deepEqual(column("key").sort(), ["007", "1e5", "=1+1", "Zoë"], format);
      assert.deepEqual(new Set(column("to")), new Set(["+442079460018"]), format);
    }
  },

  async "a long name leaves a phone's header on one line"() {
    const page = await logIn(fixture.colleague, { viewport: { width: 360, height: 700 } });
    assert.equal(await page.evaluate("document.documentElement.scrollWidth"), 360);
    assert.ok((await page.locator("main").boundingBox()).y <= 100);
    assert.ok((await page.getByRole("searchbox").boundingBox()).width >= 100);
  },

  async "logging out clears another tab, and the next login continues a search"() {
    const page = await logIn(fixture.ann, { javaScriptEnabled: true });
    const context = page.context();
    const [live, idle] = [await context.newPage(), await context.newPage()];
    await context.clock.install();
    await live.goto("/list");
    await idle.goto("/suppression");
    await page.getByRole("button", { name: "Log out" }).click();
    await page.getByLabel("Your token").waitFor();
    await context.addCookies(sessions[fixture.ann]);
    delete sessions[fixture.ann];
    await context.clock.fastForward("01:00");
    await live.getByLabel("Your token").waitFor();

    await find(idle, "+442079460018");
    await idle.getByLabel("Your token").fill(fixture.ann);
    await idle.keyboard.press("Enter");
    await idle.getByRole("heading", { name: "+442079460018" }).waitFor();
  },
};

let failed = 0;
for (const [name, scenario] of Object.entries({ tasks, navigation }[fixture.scenarios])) {
  const start = Date.now();
  try {
    await scenario();
    console.log(`ok ${name} (${Date.now() - start} ms)`);
  } catch (error) {
    failed += 1;
    console.log(`FAILED ${name}: ${error.stack}`);
  }
  for (const context of browser.contexts()) await context.close();
}
await browser.close();
process.exit(failed ? 1 : 0);
