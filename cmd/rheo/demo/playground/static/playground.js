// Draws the snapshots that the server sends, and sends clicks back. It decides nothing about events.
"use strict";

const $ = selector => document.querySelector(selector);
const isStill = matchMedia("(prefers-reduced-motion: reduce)").matches;

function addShape(parent, name, attributes = {}) {
  const shape = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) shape.setAttribute(key, value);
  return parent.appendChild(shape);
}

function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

// findBox returns where an element is on the stage.
function findBox(element) {
  const stage = $("#stage").getBoundingClientRect(), box = element.getBoundingClientRect();
  const left = box.left - stage.left, top = box.top - stage.top;
  return { left, top, right: left + box.width, bottom: top + box.height, x: left + box.width / 2, y: top + box.height / 2 };
}

// The log and the map. Each event has a cell in the track of its partition, and a dot on the map.

const tracks = [];

function addTrack() {
  const svg = addShape($("#tracks"), "svg", { class: "track", "aria-hidden": "true" });
  return { svg, cells: addShape(svg, "g"), events: new Map() };
}

function addEvent(track, entry) {
  // The projection is that of land.svg, which has the Pacific in the middle and leaves out the poles.
  const cx = (entry.longitude + 387) % 360, cy = Math.max(1, Math.min(145, (76 - entry.latitude) * 1.12));
  const cell = addShape(track.cells, "rect", { x: entry.sequence + .08, y: 1, width: .84, height: 15 });
  addShape(cell, "title").textContent = `M ${entry.magnitude}, ${entry.place}`;
  const event = { cell, dot: addShape($("#dots"), "circle", { cx, cy, r: .9 + (+entry.magnitude || 4) * .42 }) };
  track.events.set(entry.sequence, event);
  return event;
}

function drawPartition(entries, partition) {
  const track = tracks[partition] ??= addTrack();
  const arrived = [], gone = new Map(track.events);
  track.last = entries.at(-1).sequence;
  track.firstOpen = entries.find(e => e.state !== "done" && e.state !== "dead")?.sequence ?? track.last;
  for (const entry of entries) {
    if (!gone.delete(entry.sequence)) arrived.push(addEvent(track, entry));
    const event = track.events.get(entry.sequence);
    if (event.entry?.state !== entry.state) {
      event.cell.setAttribute("class", `cell ${entry.state}`);
      event.dot.setAttribute("class", `quake ${entry.state}`);
    }
    event.dot.toggleAttribute("hidden", entry.state === "done" && entry.sequence < track.last - 24); // or the map fills up
    event.entry = entry;
  }
  for (const [sequence, event] of gone) {
    event.cell.remove();
    event.dot.remove();
    track.events.delete(sequence);
  }
  if (!isStill && track.scale && arrived.length) showArrival(arrived.at(-1)); // a track without a scale is drawn for the first time
}

// showArrival lets an earthquake fly from the map to its cell.
function showArrival(event) {
  const ring = $("#dots").appendChild(event.dot.cloneNode());
  ring.setAttribute("class", "ring");
  ring.r.baseVal.value *= 4;
  ring.onanimationend = () => ring.remove();
  const flyer = $("#stage").appendChild(document.createElement("i"));
  flyer.className = "fly";
  event.isFlying = true;
  const path = [event.dot, event.cell].map(findBox).map(({ x, y }) => ({ transform: `translate(${x}px, ${y}px)` }));
  flyer.animate(path, { duration: 350, easing: "ease-in" }).onfinish = () => {
    flyer.remove();
    event.isFlying = false;
  };
}

// scrollTrack moves a step towards showing the newest event and all unfinished ones. If these are many, the cells become narrow.
function scrollTrack(track, width) {
  const widest = Math.max(12, width / 52), end = track.last + 2;
  const first = Math.max(1, Math.min(end - .8 * width / widest, track.firstOpen - 1));
  const approach = (from, to) => isStill || from === undefined ? to : from + (to - from) * .1;
  track.first = approach(track.first, first);
  track.scale = approach(track.scale, Math.min(widest, width / (end - first)));
  track.cells.setAttribute("transform", `scale(${track.scale.toFixed(2)} 1) translate(${-track.first.toFixed(2)} 0)`);
}

// The consumers. A line from a card to a cell is a lease.

const cards = new Map();

function addCard(name) {
  const card = $("#card").content.firstElementChild.cloneNode(true);
  card.dataset.consumer = card.querySelector("b").textContent = name;
  card.setAttribute("aria-label", `Consumer ${name}`);
  $("#add").before(card);
  cards.set(name, card);
  return card;
}

function drawCard(consumer) {
  const card = cards.get(consumer.name) ?? addCard(consumer.name);
  const [slow, stop, crash] = card.querySelectorAll("button");
  card.classList.toggle("crashed", consumer.isCrashed);
  card.classList.toggle("off", !consumer.isRunning);
  setText(card.querySelector(".job"), consumer.text);
  card.querySelector("i").style.transform = `scaleX(${consumer.progress})`;
  if (!consumer.isRunning && card.contains(document.activeElement)) stop.focus({ preventScroll: true }); // a disabled button would lose the focus
  slow.disabled = crash.disabled = !consumer.isRunning;
  slow.setAttribute("aria-pressed", consumer.isSlow);
  stop.dataset.action = consumer.isRunning ? "stop" : "start";
  setText(stop, consumer.isRunning ? "Stop" : "Start");
}

function traceLease({ cell, entry }) {
  const from = findBox(cell), to = findBox(cards.get(entry.holder)), log = findBox($("#tracks")), turn = log.bottom - 10;
  const lane = [...cards.keys()].indexOf(entry.holder), shift = 3 * lane; // so that lines do not cover each other
  from.x = from.left + (from.right - from.left) * (lane + 1) / (cards.size + 1);
  const isOneColumn = to.left <= log.left && to.right >= log.right;
  const rest = isOneColumn ? `V${turn + shift}H${to.right + 3 + shift}V${to.top + 28}H${to.right}`
    : `V${turn}C${from.x} ${to.top - 4} ${to.x} ${turn + 4} ${to.x} ${to.top}`;
  return { class: entry.lostBy ? "lost" : "", d: `M${from.x} ${from.bottom}${rest}` };
}

function drawMotion() {
  const width = tracks[0]?.svg.clientWidth;
  for (const track of tracks) scrollTrack(track, width);
  const leases = tracks.flatMap(t => [...t.events.values()]).filter(e => cards.has(e.entry.holder) && !e.isFlying).map(traceLease);
  $("#wires").replaceChildren();
  for (const lease of leases) addShape($("#wires"), "path", lease);
}

// The words.

const introduction = [
  "A new earthquake becomes an *event* at the end of the log.",
  "A free consumer takes the next event. The blue line is its *lease*: nobody else gets that event meanwhile.",
  "Now break something.",
];

// drawStory shows a text in which *this* is bold.
function drawStory(story) {
  const parts = story.split("*");
  if ($("#story").textContent === parts.join("")) return;
  $("#story").replaceChildren(...parts.map((text, i) => i % 2 ? Object.assign(document.createElement("b"), { textContent: text }) : text));
}

function drawSnapshot(snapshot) {
  snapshot.log.forEach(drawPartition);
  snapshot.cards?.forEach(drawCard);
  drawStory(snapshot.story || introduction[Math.floor(performance.now() / 5000)] || introduction.at(-1));
  for (const name of ["warned", "waiting", "dead", "forgotten"]) setText($(`#${name}`), snapshot[name].toLocaleString("en"));
  setText($("#day"), snapshot.day);
  setText($("[data-action=pause]"), snapshot.isPaused ? "Go on" : "Pause");
  setText($("[data-action=outage]"), snapshot.isSMSDown ? "… the SMS service comes back?" : "… the SMS service is down?");
  $("[data-action=outage]").classList.toggle("down", snapshot.isSMSDown);
  setText($("[data-action=network]"), snapshot.isAlaskaDown ? "… Alaska’s network comes back?" : "… Alaska’s network fails?");
  $("[data-action=network]").classList.toggle("down", snapshot.isAlaskaDown);
  $("#next").hidden = $("#dead").parentNode.hidden = snapshot.dead === 0;
  $("#add").hidden = !snapshot.canAdd;
}

// The server.

let snapshots, undrawn, frame;
const showEnd = () => drawStory("*The demo has ended.* Start it again in your terminal.");

// drawFrame draws only the newest snapshot, so that a slow machine does not fall behind.
function drawFrame() {
  frame = isStill ? undefined : requestAnimationFrame(drawFrame);
  if (undrawn) drawSnapshot(JSON.parse(undrawn));
  undrawn = undefined;
  drawMotion();
}

// A browser has only a few connections to each server, so a page that nobody sees gives its connection back.
function connectIfVisible() {
  snapshots?.close();
  if (document.hidden) return;
  snapshots = new EventSource("snapshots");
  snapshots.onmessage = message => {
    undrawn = message.data;
    frame ??= requestAnimationFrame(drawFrame);
  };
  snapshots.onerror = () => {
    undrawn = undefined;
    showEnd();
    snapshots.onopen = () => location.reload(); // a new demo has another log
  };
}

addEventListener("click", click => {
  const button = click.target.closest("[data-action]");
  if (!button) return;
  button.classList.add("tried");
  const consumer = button.closest("[data-consumer]")?.dataset.consumer ?? "";
  fetch(`actions/${button.dataset.action}?consumer=${consumer}`, { method: "POST" }).catch(showEnd);
});
addEventListener("visibilitychange", connectIfVisible);
connectIfVisible();
