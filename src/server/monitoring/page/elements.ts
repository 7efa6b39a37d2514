/**
 * The subset of the DOM types that the status page uses. TypeScript's DOM library would declare
 * globals such as `name` and `event` for every source file.
 */

export interface PageElement {
  textContent: string | null;
  hidden: boolean;
  className: string;
  readonly style: Record<string, string>;
  append(...children: readonly (PageElement | string)[]): void;
  replaceChildren(...children: readonly (PageElement | string)[]): void;
  setAttribute(name: string, value: string): void;
}

export interface PageDocument {
  title: string;
  /** Whether the page is in the background. */
  readonly hidden: boolean;
  readonly body: PageElement;
  getElementById(id: string): PageElement | null;
  createElement(name: string): PageElement;
  createElementNS(namespace: string, name: string): PageElement;
  addEventListener(type: string, listener: () => void): void;
}

export interface PageWindow {
  readonly document: PageDocument;
  fetch(
    url: string,
    options: { readonly cache: "no-store"; readonly signal: AbortSignal },
  ): Promise<{ readonly ok: boolean; readonly status: number; json(): Promise<unknown> }>;
  setTimeout(then: () => void, ms: number): number;
  clearTimeout(timer: number | undefined): void;
}

/**
 * Creates and updates elements of the status page. Content is always set as text, never as HTML.
 * The class's source is inlined in the page, so it may import only types.
 */
export class Elements {
  readonly #document: PageDocument;
  /** The data last shown in each element. Skipping no-op updates preserves text selection. */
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
    for (const [attribute, value] of Object.entries(attributes)) {
      element.setAttribute(attribute, value);
    }
    return element;
  }

  setText(id: string, text: string): void {
    this.fill(id, text, () => [text]);
  }

  /** Replaces an element's content if `data` has changed since the last call. */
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
