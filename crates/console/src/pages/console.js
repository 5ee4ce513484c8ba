// Optional enhancements: local times and auto-refresh. Every page works without them.
"use strict";

const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
const formatter = (timeZone) => new Intl.DateTimeFormat("sv-SE", { timeZone, dateStyle: "short", timeStyle: "medium" });
const [inZone, inUtc] = [formatter(zone), formatter("UTC")];

/** Adds the viewer's local time to each <time> element. */
function localize(root) {
  const today = inZone.format(new Date()).slice(0, 10);
  for (const element of root.querySelectorAll("time")) {
    const date = new Date(element.dateTime);
    const local = inZone.format(date);
    if (local === inUtc.format(date)) continue;
    const utc = document.createElement("small");
    utc.textContent = ` · ${element.textContent} UTC`;
    element.textContent = local.startsWith(today) ? local.slice(11) : local;
    element.append(utc);
    document.getElementById("zone").textContent = `Times are in ${zone}, followed by UTC. A time shown alone is in UTC.`;
  }
}

const main = document.querySelector("main");
localize(main);
// Back and reload then request a page, instead of submitting the form again.
if (main.dataset.url) history.replaceState(null, "", main.dataset.url);

/** Milliseconds between updates, by the page's `data-refresh`. */
const INTERVALS = { live: 10_000, progress: 2_000 };
/** An unattended page stops, so that it neither loads the ledger nor extends a proxy's session. */
const MAX_IDLE = 30 * 60_000;
/** Longer than the server's own timeout. */
const TIMEOUT = 15_000;
/** A slow page waits this many times its response time, so that open tabs cannot keep the ledger busy. */
const BACKOFF = 5;

const FOCUSABLE = "a, button, summary, [tabindex]";
const summary = (details) => details.querySelector("summary").textContent;
const identity = (element) => `${element.tagName} ${element.getAttribute("href") ?? element.ariaLabel ?? element.textContent}`;
let hasEdits = false;

/** Whether an update would disturb the operator, or move a button from under the pointer. */
function isInUse() {
  const selection = getSelection();
  return hasEdits
    || (!selection.isCollapsed && selection.containsNode(main, true))
    || main.querySelector("form:focus-within, details[open] > form, button:hover, .button:hover") !== null;
}

/** Replaces the content, and keeps open details, scroll positions and focus. Returns false if focus would be lost. */
function replaceContent(fresh) {
  const like = (root, element) => [...root.querySelectorAll(FOCUSABLE)].filter((other) => identity(other) === identity(element));
  const counterpart = (element) => like(fresh, element)[like(main, element).indexOf(element)];
  const focused = main.querySelector(":focus");
  const focus = focused && counterpart(focused);
  if (focused && !focus) return false;
  const open = new Set([...main.querySelectorAll("details[open]")].map(summary));
  for (const details of fresh.querySelectorAll("details")) details.open = open.has(summary(details));
  const scrolled = [...main.querySelectorAll(".scroll")].map((old) => [counterpart(old), old.scrollLeft, old.scrollTop]);
  const [left, top] = [scrollX, scrollY];
  localize(fresh);
  main.dataset.refresh = fresh.dataset.refresh;
  main.replaceChildren(...fresh.childNodes);
  for (const [element, x, y] of scrolled) element?.scrollTo(x, y);
  focus?.focus({ preventScroll: true });
  scrollTo(left, top);
  return true;
}

function autoRefresh(control) {
  const [label, button] = control.children;
  let isPaused = sessionStorage.getItem("refresh") === "paused";
  let [updatedAt, activeAt] = [Date.now(), Date.now()];
  let dueAt = updatedAt + INTERVALS[main.dataset.refresh];
  let problem = "";

  function show(state) {
    const time = inZone.format(updatedAt).slice(11);
    label.textContent = state ? `${state}, as of ${time}` : `Updated ${time}`;
    control.className = !state ? "live" : state === problem ? "stale" : "";
    control.hidden = !(main.dataset.refresh in INTERVALS);
    button.textContent = isPaused ? "Turn refresh on" : "Turn refresh off";
  }

  async function update() {
    const url = new URL(location);
    url.searchParams.delete("notice"); // The result of the last action.
    // A redirect leads to the login page.
    const response = await fetch(url, { redirect: "manual", signal: AbortSignal.timeout(TIMEOUT) });
    if (response.type === "opaqueredirect" || response.status === 401) {
      main.replaceChildren();
      location.reload();
      return "Logged out";
    }
    if (!response.ok) return "Update failed";
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    if (!isPaused && !isInUse() && replaceContent(page.querySelector("main"))) {
      [document.title, updatedAt] = [page.title, Date.now()];
      return "";
    }
    return isPaused ? "" : "In use";
  }

  async function tick() {
    const start = Date.now();
    const obstacle = isPaused ? "Refresh off" : start - activeAt > MAX_IDLE ? "Idle" : isInUse() ? "In use" : "";
    if (!obstacle && !document.hidden && start >= dueAt) {
      problem = await update().catch(() => "Update failed");
      dueAt = Date.now() + Math.max(INTERVALS[main.dataset.refresh], BACKOFF * (Date.now() - start));
    }
    show(obstacle || problem);
    if (problem !== "Logged out" && !control.hidden) setTimeout(tick, 1000);
  }

  for (const type of ["pointermove", "pointerdown", "keydown", "wheel"]) {
    addEventListener(type, () => (activeAt = Date.now()), { passive: true });
  }
  main.addEventListener("input", () => (hasEdits = true));
  button.addEventListener("click", () => {
    isPaused = !isPaused;
    sessionStorage.setItem("refresh", isPaused ? "paused" : "live");
    dueAt = Date.now();
    show(isPaused ? "Refresh off" : problem);
  });
  tick();
}

const control = document.getElementById("refresh");
if (control && main.dataset.refresh in INTERVALS) autoRefresh(control);
