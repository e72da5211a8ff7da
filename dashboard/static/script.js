// Every page is complete without this script. It keeps the page up to date, and opens confirmations as dialogs.
"use strict";

const parse = html => new DOMParser().parseFromString(html, "text/html");
document.documentElement.classList.add("js");

// merge makes an element like the new one, but keeps the parts that are equal. So focus, selection and open details stay.
function merge(old, now) {
  if (old.isEqualNode(now)) return;
  if (isCalm(old, now) && old.matches(":hover, :focus-within")) return mergeInPlace(old, now);
  if (old.nodeName !== now.nodeName) return old.replaceWith(now);
  if (old.nodeType !== Node.ELEMENT_NODE) { old.data = now.data; return; }
  const isKept = name => name === "open" || name === "style" && "steady" in old.dataset; // the reader or this script has set it
  for (const { name } of [...old.attributes]) if (!now.hasAttribute(name) && !isKept(name)) old.removeAttribute(name);
  for (const { name, value } of now.attributes) if (old.getAttribute(name) !== value && !isKept(name)) old.setAttribute(name, value);
  const children = [...now.childNodes], fresh = [];
  for (const child of [...old.children]) if (child.id && !children.some(c => c.id === child.id)) child.remove();
  children.forEach((child, i) => {
    let same = old.childNodes[i];
    if (child.id && same?.id !== child.id) { // a new row moves the others down
      same = [...old.children].find(e => e.id === child.id);
      if (!same) return fresh.push(old.insertBefore(child, old.childNodes[i] ?? null));
      while (old.childNodes[i] !== same) old.childNodes[i].remove(); // moving it instead would take its focus
    }
    if (same?.id && same.id !== child.id) return old.insertBefore(child, same); // the element with the ID may come later
    if (same) merge(same, child); else old.append(child);
  });
  while (old.childNodes.length > children.length) old.lastChild.remove();
  if (fresh.length < 10) fresh.forEach(child => child.classList.add("fresh")); // more would only flicker
}

// A calm part waits while the reader is using it. A panel waits only if it would turn to another subject, and if the new page
// still links to its event, which may otherwise have been erased.
function isCalm(old, now) {
  const subject = old.dataset?.subject;
  if (!subject) return old.dataset && "calm" in old.dataset;
  return subject !== now.dataset?.subject && linkedEvents.has(old.dataset.event);
}

// nameEvent returns the stream and the position of a link's event, as in a panel's data-event.
function nameEvent(link) {
  const query = new URL(link.getAttribute("href"), location).searchParams;
  return (query.get("of-stream") ?? query.get("stream")) + " " + query.get("event");
}

// While a calm part waits, nothing in it may move. Rows that keep their size can still change.
function mergeInPlace(old, now) {
  for (const row of old.querySelectorAll("[data-in-place]")) {
    const same = now.ownerDocument.getElementById(row.id);
    if (same) merge(row, same.cloneNode(true));
    else if ("due" in row.dataset) clearMissingJob(row, now);
  }
  if ("newest" in old.dataset) hideRemoved([...old.children], [...now.childNodes].map(row => row.id), old.dataset.newest);
  isWaiting ||= old.textContent !== now.textContent;
}

// A job that has left the list may have been erased, so its row loses the data. If later jobs have only pushed it to the
// next page, the reader gets some time to finish with it.
function clearMissingJob(row, list) {
  const isPushedOff = list.ownerDocument.querySelector("[rel=next]") && Number(row.dataset.due) < Number(list.lastElementChild.dataset.due);
  const clear = () => row.querySelectorAll("[data-erasable]").forEach(cell => cell.replaceChildren());
  if (isPushedOff) setTimeout(() => { if (!latest.includes(row.id)) clear(); }, 10000); else clear();
}

// An erased event must not stay on the screen. A missing row is gone unless newer ones have pushed it off the list.
function hideRemoved(rows, ids, most) {
  const firstOld = ids.findIndex(id => rows.some(row => row.id === id));
  const added = firstOld < 0 ? ids.length : firstOld;
  for (const row of rows.slice(0, most - added)) row.style.visibility = ids.includes(row.id) ? "" : "hidden";
}

// The server sends the page again when it has changed.
let updates, latest, trouble, isWaiting, pausedAt, linkedEvents;
const state = document.querySelector(".live");

function showLatest() {
  if (!latest) return;
  const page = parse(latest);
  document.title = page.title;
  const done = document.querySelector("main > .done"); // the server sends an action's result only once
  if (done) page.getElementById("main").prepend(done.cloneNode(true));
  // A steady part doesn't shrink, so that a message that comes and goes doesn't keep moving what is below it.
  for (const part of document.querySelectorAll("[data-steady]")) part.style.minHeight = part.offsetHeight + "px";
  isWaiting = false;
  linkedEvents = new Set([...page.querySelectorAll('a[href*="event="]')].map(nameEvent)); // before merge takes parts out of the page
  for (const id of ["nav", "main"]) merge(document.getElementById(id), page.getElementById(id));
  pausedAt = isWaiting ? pausedAt ?? new Date().toLocaleTimeString() : undefined;
  if (updates.readyState !== EventSource.OPEN) return;
  const asOf = page.getElementById("as-of"); // the store is too slow to be read every second
  showState(asOf ? "As of " + asOf.textContent : pausedAt ? "Paused at " + pausedAt : "Live", !!asOf);
}

// A part that has waited for the reader catches up when the mouse or the focus leaves it.
for (const type of ["mouseout", "focusout"]) {
  addEventListener(type, event => {
    if (event.target.closest?.("[data-calm], [data-subject]")?.contains(event.relatedTarget) === false) setTimeout(showLatest);
  });
}

// A page is final if it cannot change, such as a search with a mistake. It needs no updates.
const isFinal = () => document.querySelector("[data-final]");

function connect() {
  if (isFinal()) return;
  updates = new EventSource(location.href);
  updates.onmessage = event => {
    latest = event.data;
    showLatest();
    if (isFinal()) { disconnect(); showState(new Date().toLocaleTimeString(), false); }
  };
  updates.onerror = () => {
    const last = new Date().toLocaleTimeString();
    trouble ??= setTimeout(() => showState("Last update " + last, true), 5000);
    if (updates.readyState === EventSource.CLOSED) setTimeout(() => { if (!document.hidden) { disconnect(); connect(); } }, 5000);
  };
}

function disconnect() {
  updates?.close();
  clearTimeout(trouble);
  trouble = undefined;
}

function showState(text, isBad) {
  clearTimeout(trouble);
  trouble = undefined;
  state.classList.toggle("bad", isBad);
  state.lastElementChild.textContent = text;
}

// A browser has only a few connections to each server, so pages that nobody sees give theirs back.
if ("live" in document.body.dataset) {
  addEventListener("visibilitychange", () => { disconnect(); if (!document.hidden) connect(); });
  if (!document.hidden) connect();
}

const dialog = document.createElement("dialog");
document.body.append(dialog);

async function ask(url) {
  const answer = await fetch(url);
  const page = parse(await answer.text());
  dialog.replaceChildren(...page.getElementById("main").childNodes);
  dialog.setAttribute("aria-label", dialog.querySelector("h1").textContent);
  if (!dialog.querySelector("[data-cancel]")) dialog.insertAdjacentHTML("beforeend", '<div class="acts"><button data-cancel>Close</button></div>');
  dialog.showModal();
}

addEventListener("submit", event => {
  const form = event.target;
  if (!("ask" in form.dataset)) return;
  event.preventDefault();
  const url = form.getAttribute("action") + "?" + new URLSearchParams(new FormData(form, event.submitter));
  ask(url).catch(() => { location = url; });
});

// The buttons of a list work only while a row is selected.
function showSelection(form) {
  const boxes = [...form.querySelectorAll("tbody input")], selected = boxes.filter(box => box.checked).length;
  Object.assign(form.querySelector("[data-all]"), { checked: selected === boxes.length, indeterminate: selected > 0 && selected < boxes.length });
  for (const button of form.querySelectorAll("button")) button.disabled = selected === 0;
}

// Opening a row loads the list again, so we hand the ticks to that page.
function keepTicks(form) {
  const boxes = [...form.querySelectorAll("tbody input")], saved = JSON.parse(sessionStorage.getItem("rheo-ticks"));
  sessionStorage.removeItem("rheo-ticks");
  if (saved?.url === location.href) for (const box of boxes) box.checked = saved.ticks.includes(box.value);
  form.addEventListener("click", ({ target }) => {
    const link = target.closest("tbody a"), ticks = boxes.filter(box => box.checked).map(box => box.value);
    if (link) sessionStorage.setItem("rheo-ticks", JSON.stringify({ url: link.href, ticks }));
  });
}

for (const form of document.querySelectorAll("[data-ask]")) {
  try { keepTicks(form); } catch { /* the browser forbids storage */ }
  addEventListener("pageshow", () => showSelection(form));
  form.addEventListener("change", ({ target }) => {
    if ("all" in target.dataset) for (const box of form.querySelectorAll("tbody input")) box.checked = target.checked;
    showSelection(form);
  });
}

// A second request would do nothing, but its answer would replace that of the first.
let sentForms = new WeakSet();
addEventListener("pageshow", () => { sentForms = new WeakSet(); });
addEventListener("submit", event => {
  if (!event.submitter?.matches("[data-once]")) return;
  if (sentForms.has(event.target)) event.preventDefault();
  sentForms.add(event.target);
});

addEventListener("click", event => {
  const element = event.target.closest("[data-copy], [data-dialog], [data-cancel]");
  if (!element || event.ctrlKey || event.metaKey || event.shiftKey) return;
  if ("copy" in element.dataset) {
    const code = element.parentNode.querySelector("code");
    getSelection().selectAllChildren(code); // so that people can copy it themselves if the browser does not allow it
    navigator.clipboard?.writeText(code.textContent).then(() => { element.textContent = "Copied"; });
  } else if ("dialog" in element.dataset) {
    event.preventDefault();
    ask(element.href).catch(() => { location = element.href; });
  } else if (dialog.open) {
    event.preventDefault();
    dialog.close();
  }
});
