/**
 * Opens pages in the system's headless Chromium. playwright-core drives it, and bundles no browser.
 */

import { createRequire } from "node:module";
import { CHROMIUM } from "./tools.ts";

/**
 * The subset of playwright-core that tests use. Its own types need the DOM library, which the type
 * check excludes.
 */
interface Playwright {
  readonly chromium: {
    launch(options: {
      readonly executablePath: string;
      readonly args: readonly string[];
    }): Promise<Browser>;
  };
}

export interface Browser {
  newPage(options: {
    readonly viewport: { readonly width: number; readonly height: number };
    readonly colorScheme: "light" | "dark";
  }): Promise<BrowserPage>;
  close(): Promise<void>;
}

export interface BrowserPage {
  readonly keyboard: {
    press(key: string): Promise<void>;
    type(text: string): Promise<void>;
    down(key: string): Promise<void>;
    up(key: string): Promise<void>;
  };
  readonly mouse: {
    move(x: number, y: number): Promise<void>;
    click(x: number, y: number): Promise<void>;
    wheel(x: number, y: number): Promise<void>;
  };
  goto(url: string): Promise<unknown>;
  close(): Promise<void>;
  /** Evaluates `script` in the page, and returns its value. */
  evaluate<Value>(script: string): Promise<Value>;
  screenshot(options?: { readonly fullPage: boolean }): Promise<Uint8Array>;
  /** Gives access to the element's accessibility tree. */
  locator(selector: string): { ariaSnapshot(): Promise<string> };
  click(selector: string): Promise<void>;
  textContent(selector: string): Promise<string | null>;
  on(event: "console", listener: (message: { text(): string }) => void): void;
  on(event: "pageerror", listener: (error: Error) => void): void;
  on(event: "request", listener: (request: { url(): string }) => void): void;
}

const require = createRequire(import.meta.url);
const FLAGS = [
  ...["--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run"],
  ...["--disable-background-networking", "--disable-component-update", "--disable-sync"],
];

/** Launches Chromium with an empty profile, which is deleted when the browser closes. */
export function launchChromium(): Promise<Browser> {
  const { chromium }: Playwright = require("playwright-core");
  return chromium.launch({ executablePath: CHROMIUM, args: FLAGS });
}
