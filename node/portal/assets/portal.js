// Passkeys, and some conveniences. Everything else works without this script.
"use strict";

/** @param {string} text In base64url. */
const decode = (text) => Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (sign) => sign.charCodeAt(0));

/** @param {ArrayBuffer} bytes */
const encode = (bytes) =>
  btoa(String.fromCharCode(...new Uint8Array(bytes))).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");

/**
 * The page's elements of one kind that have an attribute.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {string} attribute
 */
const marked = (tag, attribute) => [...document.querySelectorAll(tag)].filter((element) => element.hasAttribute(attribute));

/**
 * @param {HTMLFormElement} form
 * @param {string} name
 */
const field = (form, name) => /** @type {HTMLInputElement} */ (form.elements.namedItem(name));

/** @param {string} id */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * What the person can do about a failed ceremony.
 * @param {Error} error
 */
function explain(error) {
  if (!window.PublicKeyCredential) return "This browser doesn't support passkeys.";
  if (/certificate/i.test(error.message) || error.name === "SecurityError") {
    return "Passkeys need a certificate that your browser trusts. Import the gateway's CA certificate, then restart the browser.";
  }
  if (error.name === "InvalidStateError") return "This device already has a passkey for your account.";
  if (error.name === "NotAllowedError") return "The passkey request was cancelled or timed out. Try again.";
  return `The passkey couldn't be used: ${error.message}`;
}

/**
 * Runs a ceremony, and returns its result as JSON.
 * @param {"create" | "get"} kind
 * @param {string} options
 */
async function ceremony(kind, options) {
  const publicKey = JSON.parse(options);
  publicKey.challenge = decode(publicKey.challenge);
  if (publicKey.user) publicKey.user.id = decode(publicKey.user.id);
  for (const known of publicKey.excludeCredentials ?? publicKey.allowCredentials ?? []) known.id = decode(known.id);
  const credential = /** @type {PublicKeyCredential} */ (await navigator.credentials[kind]({ publicKey }));
  /** @type {Record<string, string | null>} */
  const response = {};
  for (const name of ["clientDataJSON", "attestationObject", "authenticatorData", "signature", "userHandle"]) {
    const bytes = Reflect.get(credential.response, name);
    response[name] = bytes?.byteLength ? encode(bytes) : null;
  }
  return JSON.stringify({ id: credential.id, rawId: encode(credential.rawId), type: credential.type, response });
}

for (const form of marked("form", "data-passkey")) {
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    // A second click would fail, and report that while the first one's dialog is open.
    if (form.ariaBusy) return;
    form.ariaBusy = "true";
    byId("error").hidden = true;
    const response = field(form, "response");
    try {
      response.value = await ceremony(form.dataset.passkey === "create" ? "create" : "get", response.dataset.options ?? "");
      if ("fragment" in form.elements) field(form, "fragment").value = location.hash.slice(1);
      form.submit();
    } catch (error) {
      Object.assign(byId("error"), { textContent: explain(/** @type {Error} */ (error)), hidden: false });
    } finally {
      form.ariaBusy = null;
    }
  });
}

// No server sees a URL's fragment, so it is sent along to survive the provider's form.
for (const link of marked("a", "data-provider")) {
  if (location.hash) link.href += `&fragment=${encodeURIComponent(location.hash.slice(1))}`;
  if ("automatic" in link.dataset) location.replace(link.href);
}

for (const form of marked("form", "data-invitation")) {
  const open = () => {
    if (!location.hash) return;
    field(form, "token").value = location.hash.slice(1);
    history.replaceState(null, "", location.pathname);
    form.hidden = !("asks" in form.dataset);
    if (form.hidden) form.submit();
  };
  addEventListener("hashchange", open);
  open();
}

for (const button of marked("button", "data-copy")) {
  button.hidden = !navigator.clipboard;
  button.addEventListener("click", async () => {
    const source = byId(button.dataset.copy ?? "");
    try {
      await navigator.clipboard.writeText(source.innerText.trim());
      button.textContent = "Copied";
    } catch {
      getSelection()?.selectAllChildren(source);
    }
  });
}

// Not everybody wants a key.
const start = document.querySelector("details#start");
if (start instanceof HTMLDetailsElement) {
  start.open = localStorage.getItem(start.id) !== "closed";
  start.addEventListener("toggle", () => localStorage.setItem(start.id, start.open ? "open" : "closed"));
}

// A second click, or a reload of the page with the token, would make a second key.
for (const form of document.querySelectorAll('form[method="post"][action="/keys"]')) {
  form.addEventListener("submit", (event) => {
    if (form.ariaBusy) event.preventDefault();
    form.ariaBusy = "true";
    setTimeout(() => (form.ariaBusy = null), 5000);
  });
}
if (document.querySelector(".fresh")) history.replaceState(null, "", location.href);
