// Sends the playground's calls, and shows their answers as they arrive. What a model or tool says is only ever inserted as text.
"use strict";

/* global Answer -- from markdown.js */

/**
 * The last line of an answer.
 * @typedef {object} PlaygroundEnd
 * @property {string} [id]
 * @property {string} [error]
 * @property {string} [code]
 * @property {string} [link]
 * @property {number} [input]
 * @property {number} [output]
 * @property {string | null} [cost] In US dollars.
 * @property {boolean} [isEstimated]
 * @property {boolean} [isStopped]
 */

// The pages' scripts share one scope.
{
  /** @param {string} id */
  const find = (id) => /** @type {HTMLInputElement} */ (document.getElementById(id));
  const form = /** @type {HTMLFormElement} */ (document.getElementById("call"));

  /** Why the portal itself has refused a call, by its status. @type {Record<number, PlaygroundEnd>} */
  const REFUSALS = {
    403: { error: "Your session has ended. Reload the page." },
    404: { error: "This service is no longer shared with you." },
    413: { error: "That is too much text for the playground. Send less, or begin a new chat." },
  };

  /** Set while a call is under way. @type {AbortController | undefined} */
  let running;

  /**
   * Appends an element with this text.
   * @template {keyof HTMLElementTagNameMap} Tag
   * @param {Element} parent
   * @param {Tag} tag
   * @param {string} className
   * @param {string} [textContent]
   */
  const add = (parent, tag, className, textContent = "") =>
    parent.appendChild(Object.assign(document.createElement(tag), { className, textContent }));

  /**
   * @param {Element} parent
   * @param {string} label
   * @param {string} url
   * @param {string} [target] By default a new tab, so that the conversation stays.
   */
  const addLink = (parent, label, url, target = "_blank") => {
    parent.append(" ");
    Object.assign(add(parent, "a", "", label), { href: url, target });
  };

  /**
   * @param {string} className
   * @param {string} speaker
   * @param {string} [text]
   */
  const addTurn = (className, speaker, text) => {
    const turn = add(find("turns"), "div", `turn ${className}`);
    add(turn, "small", "", speaker);
    return { turn, said: add(turn, "div", "said", text) };
  };

  /**
   * @param {Element} turn
   * @param {PlaygroundEnd} end
   */
  const showEnd = (turn, { id, error, code, link, input, output, cost, isEstimated, isStopped }) => {
    if (error) {
      const note = add(turn, "p", "error", error);
      if (link?.startsWith(`${location.origin}/`)) addLink(note, code === "CONNECTION_REQUIRED" ? "Connect your account" : "Open the approval", link);
      if (code?.startsWith("BUDGET_")) addLink(note, "See your budgets", "/usage");
      if (code === "STEP_UP_REQUIRED") addLink(note, "Log in again", form.dataset.stepUp ?? "/login", "_self");
    }
    const facts = [
      isStopped && "Stopped",
      input !== undefined && `Tokens${isEstimated ? " (estimated)" : ""}: ${input.toLocaleString("en")} in, ${output?.toLocaleString("en")} out`,
      cost && `$${cost}`,
      id && "Call",
    ];
    const line = add(turn, "small", "", facts.filter(Boolean).join(" · "));
    if (id) addLink(line, id, `${"console" in form.dataset ? "/console/call" : "/calls"}?id=${encodeURIComponent(id)}`);
  };

  /**
   * Makes a call. Returns how it ended.
   * @param {URLSearchParams} body
   * @param {AbortSignal} signal
   * @param {(event: { text?: string, markdown?: MarkdownUpdate }) => void} onSaid
   * @returns {Promise<PlaygroundEnd>}
   */
  const request = async (body, signal, onSaid) => {
    let id = "";
    try {
      const response = await fetch("/playground", { method: "POST", body, signal });
      if (!response.ok || !response.body) {
        const refusal = REFUSALS[response.status] ?? { error: "The gateway can't make this call now. Try again in a moment." };
        return { ...refusal, id: response.headers.get("x-octelium-decision") ?? "" };
      }
      const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
      let rest = "";
      /** @type {PlaygroundEnd | undefined} */
      let end;
      for (let piece = await reader.read(); !piece.done; piece = await reader.read()) {
        const lines = (rest + piece.value).split("\n");
        rest = lines.pop() ?? "";
        for (const event of lines.filter(Boolean).map((line) => JSON.parse(line))) {
          id = event.id ?? id;
          end = event.end ?? end;
          if (event.text || event.markdown) onSaid(event);
        }
      }
      if (end) return end;
    } catch {
      if (signal.aborted) return { id, isStopped: true };
    }
    return { id, error: "The connection to the gateway was lost." };
  };

  /**
   * Sends the form with more fields, and fills a turn with the answer. Returns that as it was written.
   * @param {ReturnType<typeof addTurn>} answer
   * @param {string[][]} fields
   */
  const play = async ({ turn, said }, fields) => {
    const own = [...new FormData(form)].map(([name, value]) => [name, String(value)]);
    /** @param {boolean} isBusy */
    const setBusy = (isBusy) => {
      turn.ariaBusy = String(isBusy);
      find("send").disabled = isBusy;
      find("stop").hidden = !isBusy;
    };
    /** Keeps the end of the page in view, unless the person has scrolled away from it. @param {() => void} change */
    const follow = (change) => {
      const page = document.documentElement;
      const isAtEnd = page.scrollHeight - scrollY - innerHeight < 120;
      change();
      if (isAtEnd && turn.matches(":last-child")) scrollTo(0, page.scrollHeight);
    };
    running = new AbortController();
    setBusy(true);
    const answer = new Answer(said);
    const end = await request(new URLSearchParams([...own, ...fields]), running.signal, ({ text = "", markdown }) =>
      follow(() => (markdown ? answer.format(markdown) : answer.append(text))),
    );
    running = undefined;
    setBusy(false);
    follow(() => showEnd(turn, end));
    return answer.text;
  };

  const setUpChat = () => {
    /** The person's and the model's, in turn. @type {string[]} */
    let turns = [];
    const [message, model, name] = [find("message"), find("model"), find("name")];
    const showName = () => {
      name.required = !model.value;
      find("other").hidden = !name.required;
    };
    model.addEventListener("change", showName);
    showName();
    message.addEventListener("keydown", (event) => {
      if (event.key !== "Enter" || event.shiftKey || event.isComposing) return;
      event.preventDefault();
      form.requestSubmit();
    });
    find("clear").addEventListener("click", () => {
      running?.abort();
      turns = [];
      find("turns").replaceChildren();
      message.focus();
    });
    return async () => {
      const [text, chosen, earlier] = [message.value, model.value || name.value.trim(), turns];
      if (!text.trim() || !chosen) return;
      addTurn("own", "You", text);
      const answer = addTurn("", chosen);
      message.value = "";
      scrollTo(0, document.documentElement.scrollHeight);
      const said = await play(answer, [["model", chosen], ...[...earlier, text].map((turn) => ["turn", turn])]);
      // An unanswered message can be sent again unchanged, as an approval needs it.
      if (said.trim()) earlier.push(text, said);
      else if (earlier === turns) message.value ||= text;
      message.focus({ preventScroll: true });
    };
  };

  const setUpTool = () => async () => {
    const [field, mistake] = [find("arguments"), find("mistake")];
    let problem = "";
    try {
      const value = JSON.parse(field.value);
      if (!value || typeof value !== "object" || Array.isArray(value)) problem = "The arguments must be a JSON object, such as {}.";
    } catch (error) {
      problem = `The arguments aren't valid JSON: ${/** @type {Error} */ (error).message}`;
    }
    Object.assign(mistake, { textContent: problem, hidden: !problem });
    field.ariaInvalid = String(Boolean(problem));
    if (problem) return;
    find("turns").replaceChildren();
    const answer = addTurn("result", "Result");
    answer.turn.scrollIntoView({ block: "nearest" });
    await play(answer, []);
  };

  for (const menu of [find("service"), find("tool")]) menu?.addEventListener("change", () => menu.form?.submit());

  if (form) {
    const send = find("arguments") ? setUpTool() : setUpChat();
    form.addEventListener("submit", (event) => {
      event.preventDefault();
      if (!running) send();
    });
    find("stop").addEventListener("click", () => running?.abort());
    // A page that the browser keeps for its Back button would keep its call too.
    addEventListener("pagehide", () => running?.abort());
    find("send").disabled = false;
  }
}
