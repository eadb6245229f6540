// Searches that go on by themselves, and a connector's form that is validated while it is filled in.
// Every page works without this file. All markup comes from the server.

const TYPING_PAUSE_MS = 500;

async function load(address, options) {
  const response = await fetch(address, options);
  return new DOMParser().parseFromString(await response.text(), "text/html");
}

function failure(page) {
  return page?.querySelector("[role=alert]")?.textContent ?? "The console is not responding, or the session has ended.";
}

// Each step is the next page of the search. Its rows are added, and the rest is replaced.
async function searchOn(progress) {
  const [stop, body] = [progress.querySelector("button"), document.querySelector("#records tbody")];
  const notices = document.querySelector("#notices");
  const stopped = new AbortController();
  let [address, shown] = [progress.dataset.href, body.rows.length];
  stop.addEventListener("click", () => stopped.abort());
  while (address && shown < progress.dataset.rows) {
    stop.hidden = false;
    const page = await load(address, { signal: stopped.signal }).catch(() => null);
    if (stopped.signal.aborted) break;
    const fresh = page?.querySelector("#progress");
    if (!fresh) {
      const textContent = `The search has stopped. ${failure(page)}`;
      notices.append(Object.assign(document.createElement("p"), { className: "notice bad", textContent }));
      break;
    }
    const rows = [...page.querySelector("#records tbody").rows];
    body.append(...rows);
    shown += rows.length;
    fresh.querySelector("strong").textContent = shown;
    for (const part of ["progress", "span"]) progress.querySelector(part).replaceWith(fresh.querySelector(part));
    const isKnown = (notice) => [...notices.children].some((known) => known.isEqualNode(notice));
    notices.append(...[...page.querySelector("#notices").children].filter((notice) => !isKnown(notice)));
    for (const part of ["#records > .empty", "#records + .pager"]) {
      document.querySelector(part)?.replaceWith(page.querySelector(part) ?? "");
    }
    address = fresh.dataset.href;
  }
  stop.hidden = true;
}

function byName(root, kind) {
  return new Map([...root.querySelectorAll(`[data-${kind}]`)].map((element) => [element.dataset[kind], element]));
}

// Inputs are never replaced, so the cursor and all that was typed meanwhile stay.
// A transform or a converter brings its own settings, whose fields are added.
function showFindings(form, fresh) {
  const [groups, settings] = [byName(form, "group"), byName(form, "setting")];
  const freshSettings = byName(fresh, "setting");
  for (const [name, group] of byName(fresh, "group")) {
    const own = [...group.querySelectorAll(".setting")];
    if (!groups.has(name)) {
      own.filter((setting) => settings.has(setting.dataset.setting)).forEach((setting) => setting.remove());
      if (group.querySelector(".setting")) form.querySelector("#groups").append(group);
    } else {
      groups.get(name).querySelector(".settings").append(...own.filter((it) => !settings.has(it.dataset.setting)));
      groups.get(name).querySelector("summary span").replaceWith(group.querySelector("summary span"));
    }
  }
  for (const [name, setting] of settings) {
    const [input, found] = [setting.querySelector("input, textarea"), freshSettings.get(name)];
    if (!found && !input.value && input !== document.activeElement) setting.remove();
    setting.querySelector(".messages").replaceChildren(...(found?.querySelector(".messages").children ?? []));
    input.ariaInvalid = setting.querySelector(".bad") ? "true" : null;
    if (input.ariaInvalid) setting.closest("details")?.toggleAttribute("open", true);
  }
  form.querySelectorAll("[data-group]:not(:has(.setting))").forEach((group) => group.remove());
  form.querySelector("#verdict").replaceChildren(...fresh.querySelector("#verdict").children);
}

function validateWhileTyping(form) {
  let [timer, running] = [];
  async function validate() {
    const { signal } = (running = new AbortController());
    const body = new URLSearchParams(new FormData(form));
    const page = await load(form.dataset.href, { method: "POST", body, signal }).catch(() => null);
    if (signal.aborted) return;
    form.ariaBusy = null;
    const fresh = page?.querySelector("#connector-form");
    if (fresh) showFindings(form, fresh);
    else form.querySelector("#verdict").textContent = `The settings were not checked. ${failure(page)}`;
  }
  form.addEventListener("input", () => {
    clearTimeout(timer);
    running?.abort();
    form.ariaBusy = "true";
    timer = setTimeout(validate, TYPING_PAUSE_MS);
  });
}

document.querySelectorAll("#progress[data-href]").forEach(searchOn);
document.querySelectorAll("#connector-form").forEach(validateWhileTyping);
