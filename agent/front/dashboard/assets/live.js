"use strict";
// Keeps the page current. At each change of the cluster it fetches the page again, and changes only what differs, so that
// focus, opened details and typed text stay.

const live = document.getElementById("live");
const gone = document.getElementById("gone");
const ended = document.getElementById("ended");
const POLL_MS = navigator.locks ? 30000 : 5000;
// The agent sends something at least every 5 seconds.
const SILENT_MS = 9000;
const ANSWER_MS = 5000;
// An agent answers few requests at once.
const BUSY_MS = 1000;
// How long the result of an action is shown. Warnings stay.
const NOTICE_MS = 15000;
let isFetching = false;
let isStale = false;
let heardAt = 0;

function isChanged(field) {
  if (!field.matches("select")) return field.value !== field.defaultValue;
  return field.selectedIndex !== Math.max(0, [...field.options].findIndex((option) => option.defaultSelected));
}

// Whether somebody uses a form in this part of the page.
function isInUse(part) {
  if (part.nodeType !== Node.ELEMENT_NODE) return false;
  const forms = [...part.querySelectorAll("form"), ...(part.matches("form") ? [part] : [])];
  const isUsed = (form) =>
    form.contains(document.activeElement) || [...form.querySelectorAll("input, select, textarea")].some(isChanged);
  return forms.some(isUsed);
}

// What tells a node from its siblings, also after it has moved.
function key(node) {
  return `${node.nodeName} ${node.id || node.attributes?.["aria-labelledby"]?.value || ""}`;
}

// Makes the node `now` like `next`, which has the same key.
function update(now, next) {
  if (now.nodeType !== Node.ELEMENT_NODE) {
    if (now.nodeValue !== next.nodeValue) now.nodeValue = next.nodeValue;
    return;
  }
  if (now.isEqualNode(next)) return;
  if (now.matches("form") && isInUse(now)) {
    // The secret changes with a new login. What was typed before it can still be sent.
    const [secret, current] = [now, next].map((form) => form.querySelector("[name=secret]"));
    if (secret && current) secret.value = current.value;
    return;
  }
  for (const { name } of [...now.attributes]) {
    if (!next.hasAttribute(name) && name !== "open") now.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (now.getAttribute(name) !== value && name !== "open") now.setAttribute(name, value);
  }
  if (!now.matches("input, select, textarea")) updateChildren(now, next);
}

function updateChildren(now, next) {
  const old = [...now.childNodes];
  const kept = new Map();
  for (const child of next.childNodes) {
    const index = old.findIndex((known) => key(known) === key(child));
    if (index >= 0) kept.set(child, old.splice(index, 1)[0]);
  }
  for (const child of old) {
    if (!isInUse(child)) child.remove();
  }
  let place = now.firstChild;
  for (const child of [...next.childNodes]) {
    const known = kept.get(child);
    if (!known) {
      now.insertBefore(child, place);
      continue;
    }
    // A node that moves loses the focus, so the others move around it.
    while (place !== known && known.contains(document.activeElement)) {
      const other = place;
      place = place.nextSibling;
      known.after(other);
    }
    if (place === known) place = place.nextSibling;
    else now.insertBefore(known, place);
    update(known, child);
  }
}

async function refresh(isRetry = false) {
  // Text that somebody selects would be deselected.
  isStale = isFetching || document.hidden || !getSelection().isCollapsed;
  if (isStale) return;
  isFetching = true;
  try {
    const answer = await fetch(location.href, { headers: { accept: "text/html" }, signal: AbortSignal.timeout(ANSWER_MS) });
    if (answer.status === 503 && !isRetry) {
      isFetching = false;
      setTimeout(refresh, BUSY_MS * (1 + Math.random()), true);
      return;
    }
    const next = new DOMParser().parseFromString(await answer.text(), "text/html");
    const main = next.getElementById("main");
    if (!main) throw new Error(answer.statusText);
    if (answer.status === 401) {
      // Somebody may be writing into a form. After another login, the page goes on.
      warn(ended);
    } else {
      show(next, main);
    }
  } catch {
    warn(gone);
  }
  isFetching = false;
  if (isStale) refresh();
}

function show(next, main) {
  document.title = next.title;
  const notice = document.getElementById("notice");
  if (notice && !next.getElementById("notice")) main.prepend(notice.cloneNode(true));
  document.body.classList.remove("stale");
  gone.hidden = ended.hidden = true;
  live.hidden = false;
  next.getElementById("live").replaceWith(live.cloneNode(true));
  showLocalTimes(next);
  update(document.getElementById("main"), main);
  update(document.querySelector("footer"), next.querySelector("footer"));
}

// Shows why the page isn't current.
function warn(reason) {
  document.body.classList.add("stale");
  live.hidden = true;
  if (!reason.hidden) return;
  document.getElementById("known").textContent = document.querySelector("footer time").textContent;
  gone.hidden = ended.hidden = true;
  reason.hidden = false;
}

// A browser opens few connections to one server. So one page listens, and tells the others. Without HTTPS it has no
// locks to choose that page, except for this host. Then all pages only ask now and then.
const pages = new BroadcastChannel("holdfast");
let events = null;
function hear({ data }) {
  // 0 if no events come, as there are too many pages. Then this one asks by itself.
  heardAt = data === "closed" ? 0 : Date.now();
  if (data !== "alive" || live.hidden) refresh();
}
pages.onmessage = hear;
function tell(data) {
  pages.postMessage(data);
  hear({ data });
}
function connect() {
  events?.close();
  events = new EventSource("/live");
  events.onopen = () => tell("changed");
  events.onmessage = ({ data }) => tell(data);
  events.onerror = () => tell(events.readyState === EventSource.CLOSED ? "closed" : "changed");
}
function listen() {
  connect();
  return new Promise(() => {});
}
// A host that has lost its power or its network doesn't close connections.
function checkSilence() {
  if (!heardAt || Date.now() - heardAt < SILENT_MS) return;
  heardAt = Date.now();
  if (events) connect();
  refresh();
}
navigator.locks?.request("holdfast", listen);

live.textContent = live.dataset.on;
live.className = "chip good";
document.addEventListener("visibilitychange", () => refresh());
document.addEventListener("selectionchange", () => isStale && getSelection().isCollapsed && refresh());
setInterval(() => {
  if (events?.readyState === EventSource.CLOSED) connect();
  refresh();
}, POLL_MS);
setInterval(checkSilence, 2000);
setTimeout(() => document.querySelector("#notice:not(.warn)")?.remove(), NOTICE_MS);
refresh();
