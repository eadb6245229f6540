// Live updates, records that unfold in their list, and "/" for the search field.
// Every page works without this file. All markup comes from the server.

const TAIL_ROWS_MAX = 500;

const toggle = document.querySelector("#live");
const stale = document.querySelector("#stale");
const records = document.querySelector("#records");
const tailAddress = records?.dataset.tail;
const streamAddress = new URL(tailAddress ?? location.href, location.href);
const isLivePage = document.querySelector("[data-live]") !== null;

let isOn = isLivePage || (tailAddress !== undefined && location.hash === "#tail");
let source = null;

function parse(markup) {
  const template = document.createElement("template");
  template.innerHTML = markup;
  return template.content;
}

function warn(text) {
  stale.hidden = !text;
  stale.textContent = text ? `This page is out of date. ${text}` : "";
}

// Changes only the nodes that differ, so that focus, selection and scroll positions survive.
// A link to another address is replaced, so that the focus never moves to a different target.
function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return;
  const isSameKind = old instanceof Element && old.cloneNode().isEqualNode(fresh.cloneNode());
  if (!isSameKind) return old.replaceWith(fresh);
  const [before, after] = [[...old.childNodes], [...fresh.childNodes]];
  before.forEach((node, at) => (after[at] ? patch(node, after[at]) : node.remove()));
  old.append(...after.slice(before.length));
}

function showPage(event) {
  warn("");
  for (const fresh of parse(event.data).querySelectorAll("[data-live]")) {
    patch(document.getElementById(fresh.id), fresh);
  }
}

function showRows(event) {
  warn("");
  streamAddress.searchParams.set("cursor", event.lastEventId);
  const body = records.querySelector("tbody");
  body.prepend(...parse(event.data).children);
  while (body.rows.length > TAIL_ROWS_MAX) {
    body.deleteRow(-1);
    // The next page would no longer follow the last row.
    document.querySelector("#records + .pager")?.remove();
  }
}

// Browsers open only six connections to a host, so a hidden tab gives its stream up.
function connect() {
  toggle.hidden = false;
  toggle.textContent = isLivePage ? "Live" : "Live tail";
  toggle.setAttribute("aria-pressed", isOn);
  source?.close();
  if (!isOn || document.hidden) return;
  source = new EventSource(streamAddress);
  source.addEventListener("page", showPage);
  source.addEventListener("rows", showRows);
  source.addEventListener("renew", connect);
  source.addEventListener("problem", (event) => warn(parse(event.data).textContent));
  source.addEventListener("error", () => {
    if (source.readyState === EventSource.CLOSED) warn("Reload it to continue.");
    else if (stale.hidden) warn("Reconnecting to the console…");
  });
}

async function unfold(row, link) {
  const wasOpen = link.getAttribute("aria-expanded") === "true";
  link.setAttribute("aria-expanded", !wasOpen);
  if (wasOpen) return row.nextElementSibling?.remove();
  const detail = row.parentElement.insertRow(row.sectionRowIndex + 1);
  detail.className = "unfolded";
  const cell = Object.assign(detail.insertCell(), { colSpan: row.cells.length, textContent: "Loading…" });
  const page = await fetch(link.href).then((response) => response.text(), () => "");
  const own = Object.assign(document.createElement("a"), { href: link.href, textContent: "Open this record" });
  cell.replaceChildren(parse(page).querySelector("article, [role=alert]") ?? "", own);
}

if (isLivePage || tailAddress) {
  connect();
  document.addEventListener("visibilitychange", connect);
  toggle.addEventListener("click", () => {
    isOn = !isOn;
    if (tailAddress) history.replaceState(null, "", isOn ? "#tail" : location.pathname + location.search);
    connect();
  });
}

records?.addEventListener("click", (event) => {
  const row = event.target.closest("tr");
  const link = event.target.closest("a:not(.record), input") ? null : row?.querySelector("a.record");
  const isSelecting = event.target !== link && !getSelection().isCollapsed;
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey || isSelecting) return;
  event.preventDefault();
  unfold(row, link);
});

document.addEventListener("keydown", (event) => {
  const field = document.querySelector("[role=search] input");
  if (event.key !== "/" || !field || event.target.matches("input, textarea, select")) return;
  event.preventDefault();
  field.focus();
});

// A confirmation is shown once, and is no part of a shared address.
const address = new URL(location.href);
if (address.searchParams.has("done")) {
  address.searchParams.delete("done");
  history.replaceState(null, "", address);
}
