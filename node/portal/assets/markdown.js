// Shows a model's answer in the elements that the gateway has read from its Markdown. No text is ever parsed as HTML.
"use strict";

/* exported Answer */

/**
 * A text, the end of the innermost element, or the start of one.
 * @typedef {string | null | { name: string, start?: number, alignment?: string, url?: string }} MarkdownStep
 */

/**
 * Replaces all but the first `kept` blocks. `rest` is the text after the new ones.
 * @typedef {{ kept: number, blocks: MarkdownStep[][], rest: string }} MarkdownUpdate
 */

class Answer {
  static #NAMES = new Set("blockquote code del em h2 h3 hr li ol p pre strong table td th tr ul".split(" "));

  /** All that was said, as it was written. */
  text = "";
  #root;
  /** Has the text that no update has covered yet. */
  #rest = document.createElement("span");

  /** @param {HTMLElement} root */
  constructor(root) {
    this.#root = root;
  }

  /** @param {string} piece */
  append(piece) {
    this.text += piece;
    this.#show(piece);
  }

  /** @param {string} piece */
  #show(piece) {
    this.#rest.append(piece);
    if (this.#rest.parentNode || !piece.trim()) return;

    // It most likely continues the last paragraph.
    let parent = this.#root;
    while (parent.lastChild instanceof HTMLElement && parent.lastChild.matches("blockquote, h2, h3, li, ol, p, pre, ul")) parent = parent.lastChild;
    parent.append(this.#rest);
  }

  /** @param {MarkdownUpdate} update */
  format({ kept, blocks, rest }) {
    this.#rest.remove();
    this.#rest.replaceChildren();
    for (const block of [...this.#root.children].slice(kept)) block.remove();
    for (const steps of blocks) this.#root.append(Answer.#block(steps));
    this.#show(rest);
  }

  /** @param {MarkdownStep[]} steps */
  static #block(steps) {
    const block = document.createDocumentFragment();
    /** @type {ParentNode[]} */
    const open = [block];
    for (const step of steps) {
      const parent = open.at(-1) ?? block;
      if (step === null) open.pop();
      else if (typeof step === "string") parent.append(step);
      else if (step.url) open.push(Answer.#addLink(parent, step.url));
      else {
        const element = parent.appendChild(document.createElement(Answer.#NAMES.has(step.name) ? step.name : "span"));
        if (step.start !== undefined) element.setAttribute("start", String(step.start));
        if (step.alignment) element.className = step.alignment;
        // A wide table scrolls, also by the keyboard.
        if (step.name === "table") element.tabIndex = 0;
        open.push(element);
      }
    }
    for (const link of block.querySelectorAll("a")) {
      const showsItself = [link.textContent, `${link.textContent}/`].includes(link.href);
      if (showsItself) link.nextElementSibling?.remove();
    }
    return block;
  }

  /**
   * Appends a link, and after it the URL as this browser reads it. Returns the element for its text.
   * @param {ParentNode} parent
   * @param {string} written
   */
  static #addLink(parent, written) {
    const url = URL.canParse(written) ? new URL(written) : undefined;
    // A user's name before the host could pass for the host.
    const isShown = url && ["http:", "https:"].includes(url.protocol) && !url.username && !url.password;
    if (!isShown) return parent.appendChild(document.createElement("span"));

    const link = Object.assign(document.createElement("a"), { href: url.href, target: "_blank", rel: "noopener noreferrer nofollow", dir: "ltr" });
    const destination = Object.assign(document.createElement("span"), { className: "destination", textContent: ` (${url.href})`, dir: "ltr" });
    parent.append(link, destination);
    return link;
  }
}
