// Shows times in the browser's zone, in the portal and in the console.
"use strict";

/** @type {Intl.DateTimeFormatOptions} */
const CLOCK = { hour: "2-digit", minute: "2-digit", hourCycle: "h23" };
/** @type {Map<string, Intl.DateTimeFormat>} */
const formats = new Map();

/**
 * A time in the browser's zone, with its date unless that is today.
 * @param {Date} time
 * @param {Intl.DateTimeFormatOptions} more
 */
function local(time, more) {
  const now = new Date();
  const options = { ...CLOCK };
  if (time.toDateString() !== now.toDateString()) Object.assign(options, { month: "short", day: "numeric" });
  if (time.getFullYear() !== now.getFullYear()) options.year = "numeric";

  // Making a format takes far longer than using it.
  const key = JSON.stringify(Object.assign(options, more));
  const format = formats.get(key) ?? new Intl.DateTimeFormat("en", options);
  formats.set(key, format);
  return format.format(time);
}

/**
 * Pages come in UTC. Only marked places change, so that manifests and recorded texts stay as they are.
 * @param {HTMLElement} root
 */
function localize(root) {
  for (const time of root.querySelectorAll("time")) {
    time.textContent = local(new Date(time.dateTime), { second: "2-digit" });
    time.title = time.dateTime;
  }

  for (const element of root.querySelectorAll(".times")) {
    const texts = document.createTreeWalker(element, NodeFilter.SHOW_TEXT);
    for (let node = texts.nextNode(); node instanceof Text; node = texts.nextNode()) {
      node.data = node.data.replace(/(?<!\S)(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d(:\d\d)?)(?: UTC|Z)/g, (written, day, clock, seconds) => {
        const time = new Date(`${day}T${clock}Z`);
        return Number.isNaN(time.getTime()) ? written : local(time, { timeZoneName: "short", ...(seconds && { second: "2-digit" }) });
      });
    }
  }

  // An axis with times of day lies within the last 24 hours.
  for (const tick of root.querySelectorAll(".axis-label")) {
    const clock = /^(\d\d):(\d\d)$/.exec(tick.textContent ?? "");
    if (!clock) continue;
    const time = new Date();
    if (time.setUTCHours(Number(clock[1]), Number(clock[2])) > Date.now()) time.setUTCDate(time.getUTCDate() - 1);
    tick.textContent = time.toTimeString().slice(0, 5);
  }
  for (const note of root.querySelectorAll(".utc")) note.remove();
}

for (const main of document.querySelectorAll("main")) localize(main);
