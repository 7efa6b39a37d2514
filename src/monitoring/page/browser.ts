/**
 * Types of the browser's objects, as far as the status page uses them. TypeScript's own DOM types
 * would declare globals like `name` and `event` for all sources.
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
