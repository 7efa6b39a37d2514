import type { PageDocument, PageElement } from "./browser.ts";

/**
 * Makes and changes elements of the status page. Text is only ever set as text, never as HTML. The
 * page contains this class as text, so it may use nothing from outside but types.
 */
export class Elements {
  readonly #document: PageDocument;
  /** What each element shows: one that would not change keeps the reader's selection. */
  readonly #shown = new Map<string, string>();

  constructor(document: PageDocument) {
    this.#document = document;
  }

  create(name: string, className = "", text = ""): PageElement {
    const element = this.#document.createElement(name);
    if (className !== "") element.className = className;
    element.textContent = text;
    return element;
  }

  createSvg(name: string, attributes: Readonly<Record<string, string>>): PageElement {
    const element = this.#document.createElementNS("http://www.w3.org/2000/svg", name);
    for (const [attribute, value] of Object.entries(attributes))
      element.setAttribute(attribute, value);
    return element;
  }

  setText(id: string, text: string): void {
    this.fill(id, text, () => [text]);
  }

  /** Fills an element anew where `data` differs from the last time. */
  fill(id: string, data: unknown, content: () => readonly (PageElement | string)[]): void {
    const key = JSON.stringify(data);
    if (this.#shown.get(id) === key) return;
    this.#shown.set(id, key);
    this.#find(id).replaceChildren(...content());
  }

  show(id: string, isShown: boolean): void {
    this.#find(id).hidden = !isShown;
  }

  #find(id: string): PageElement {
    const element = this.#document.getElementById(id);
    if (element === null) throw new Error(`the page has no element ${id}`);
    return element;
  }
}
