// Keeps a page of the console up to date. Everything else works without this script.
"use strict";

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
  content.querySelector(":is(tbody, .revision) :focus-visible") !== null;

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
      if (!isInUse()) patch(content, fresh);
      show("Live");
    }
  } catch {
    if (!isPaused) show("No connection");
  } finally {
    isFetching = false;
  }
}

// Otherwise a reload would send a form again.
history.replaceState(null, "", location.href);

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
