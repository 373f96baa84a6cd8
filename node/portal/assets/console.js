// Keeps a page of the console up to date, and adds small comforts to forms. Everything else works without this script.
"use strict";

/* global localize -- from times.js */

/** How long rows hold still under a pointer that has moved, so that a click meets what it was aimed at. */
const AIM_MILLISECONDS = 3000;
const WAIT_MILLISECONDS_MAX = 30_000;

const live = document.getElementById("live");
const content = /** @type {HTMLElement} */ (document.getElementById("content"));
let isPaused = false;
let isFetching = false;
let aimedAt = -Infinity;

/** Whether the person is busy with something that an update could take away. */
const isInUse = () =>
  performance.now() - aimedAt < AIM_MILLISECONDS ||
  getSelection()?.isCollapsed === false ||
  content.querySelector(":is(tbody, .revision) :focus-visible, .menu[open]") !== null;

/**
 * Makes `old` like `fresh`. Elements that stay keep their focus and their scroll position, and forms are left alone.
 * @param {ChildNode} old
 * @param {ChildNode} fresh
 */
function patch(old, fresh) {
  if (old.isEqualNode(fresh) || (old.nodeName === "FORM" && fresh.nodeName === "FORM")) return;
  if (!(old instanceof Element && fresh instanceof Element) || old.nodeName !== fresh.nodeName || old.id !== fresh.id) {
    old.replaceWith(fresh);
    return;
  }
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  const [have, want] = [[...old.childNodes], [...fresh.childNodes]];
  for (const [index, child] of want.entries()) {
    const present = have[index];
    if (present) patch(present, child);
    else old.append(child);
  }
  for (const surplus of have.slice(want.length)) surplus.remove();
}

/** @param {"Live" | "Paused" | "No connection" | "Reload"} state */
function show(state) {
  if (live) Object.assign(live, { textContent: state, hidden: false }).dataset.state = state;
}

async function update() {
  if (isPaused || isFetching || document.hidden || isInUse()) return;
  isFetching = true;
  try {
    const signal = AbortSignal.timeout(WAIT_MILLISECONDS_MAX);
    const response = await fetch(location.href, { headers: { "X-Console-Update": "1" }, redirect: "manual", signal });
    if (response.status >= 500 || response.status === 429) throw new Error(response.statusText);
    const fresh = new DOMParser().parseFromString(await response.text(), "text/html").getElementById("content");
    if (!response.ok || !fresh) {
      // The Session or the right has ended, so nothing stays on the screen.
      isPaused = true;
      content.textContent = "This page is no longer available. Reload it to see why.";
      show("Reload");
    } else if (!isPaused) {
      localize(fresh);
      if (!isInUse()) patch(content, fresh);
      show("Live");
    }
  } catch {
    if (!isPaused) show("No connection");
  } finally {
    isFetching = false;
  }
}

document.addEventListener("click", (event) => {
  for (const menu of document.querySelectorAll(".menu[open]")) if (!event.composedPath().includes(menu)) menu.removeAttribute("open");
});
document.addEventListener("keydown", ({ key }) => {
  const menu = key === "Escape" ? document.querySelector(".menu[open]") : null;
  menu?.removeAttribute("open");
  menu?.querySelector("summary")?.focus();
});

// Not every cluster needs every step.
const firstSteps = document.getElementById("first-steps");
if (firstSteps) {
  firstSteps.hidden = localStorage.getItem(firstSteps.id) === "hidden";
  const hide = firstSteps.querySelector("button");
  hide?.removeAttribute("hidden");
  hide?.addEventListener("click", () => {
    firstSteps.hidden = true;
    localStorage.setItem(firstSteps.id, "hidden");
  });
}

// Otherwise a reload would send a form again.
history.replaceState(null, "", location.href);

// A second request would change nothing, but its page would replace the first one's, which may show a new key.
document.addEventListener("submit", (event) => {
  const form = event.target;
  if (event.defaultPrevented || !(form instanceof HTMLFormElement) || form.getAttribute("method") !== "post") return;
  if (form.hasAttribute("data-sent")) return event.preventDefault();
  form.toggleAttribute("data-sent", true);
  const allow = () => form.removeAttribute("data-sent");
  setTimeout(allow, WAIT_MILLISECONDS_MAX);
  addEventListener("pageshow", allow, { once: true });
});

for (const button of document.querySelectorAll("button[data-copy]")) {
  const around = button.closest(":has(pre, code)");
  const [source, label] = [around?.querySelector("pre") ?? around?.querySelector("code"), button.textContent];
  if (!source) continue;
  button.removeAttribute("hidden");
  button.addEventListener("click", async () => {
    try {
      await navigator.clipboard.writeText(source.textContent ?? "");
      button.textContent = "Copied";
      setTimeout(() => (button.textContent = label), 2000);
    } catch {
      // The person can then copy it with the keyboard.
      getSelection()?.selectAllChildren(source);
    }
  });
}

const manifest = document.querySelector(".numbered textarea");
if (manifest instanceof HTMLTextAreaElement) {
  const numbers = document.querySelector(".numbered pre");
  let lines = manifest.value.split("\n").length;
  // The marks of mistakes go once they may be at other lines.
  manifest.addEventListener("input", () => {
    const before = lines;
    lines = manifest.value.split("\n").length;
    if (!numbers || lines === before) return;
    manifest.rows = Math.max(12, lines + 2);
    manifest.scrollTop = 0;
    numbers.textContent = Array.from({ length: manifest.rows }, (_, index) => index + 1).join("\n");
  });
  for (const link of document.querySelectorAll("a[data-line]")) {
    link.addEventListener("click", (event) => {
      event.preventDefault();
      const [line, all] = [Number(link.getAttribute("data-line")), manifest.value.split("\n")];
      const end = all.slice(0, line).join("\n").length;
      manifest.focus({ preventScroll: true });
      manifest.setSelectionRange(end - (all[line - 1] ?? "").trimStart().length, end);
      [...(numbers?.querySelectorAll("mark") ?? [])].find((mark) => Number(mark.textContent) === line)?.scrollIntoView({ block: "center" });
    });
  }
}

if (live) {
  show("Live");
  live.addEventListener("click", () => {
    if (live.dataset.state === "Reload") return location.reload();
    isPaused = !isPaused;
    show(isPaused ? "Paused" : "Live");
    return update();
  });
  content.addEventListener("pointermove", ({ target }) => {
    aimedAt = target instanceof Element && target.closest("tbody, .revision") ? performance.now() : -Infinity;
  });
  document.addEventListener("visibilitychange", update);
  setInterval(update, Number(live.dataset.seconds) * 1000);
}
