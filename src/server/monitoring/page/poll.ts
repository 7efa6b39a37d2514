import type { Status } from "../status.ts";
import type { PageWindow } from "./elements.ts";
import type { Texts } from "./texts.ts";
import type { View } from "./view.ts";

/**
 * Polls the node's status every two seconds, even while the node is not responding. The class's
 * source is inlined in the page, so it may import only types.
 */
export class Poll {
  readonly #window: PageWindow;
  readonly #texts: Texts;
  readonly #view: View;
  #answeredAtMs = Date.now();
  #timer: number | undefined;
  #isAsking = false;

  constructor(window: PageWindow, texts: Texts, view: View) {
    this.#window = window;
    this.#texts = texts;
    this.#view = view;
    // Browsers throttle timers in background tabs.
    window.document.addEventListener("visibilitychange", () => {
      if (!window.document.hidden) void this.ask();
    });
  }

  async ask(): Promise<void> {
    if (this.#isAsking) return;
    this.#isAsking = true;
    this.#window.clearTimeout(this.#timer);
    const status = await this.#fetch();
    const nowMs = Date.now();
    if (status === undefined) {
      this.#view.showNoAnswer(this.#answeredAtMs, nowMs);
    } else if (status === "starting") {
      this.#answeredAtMs = nowMs;
      this.#view.showStarting();
    } else {
      this.#answeredAtMs = nowMs;
      this.#texts.clockOffsetMs = nowMs - status.nowMs;
      this.#view.show(status);
    }
    this.#isAsking = false;
    this.#timer = this.#window.setTimeout(() => void this.ask(), 2_000);
  }

  /** Returns `undefined` if there was no usable response. */
  async #fetch(): Promise<Status | "starting" | undefined> {
    try {
      const response = await this.#window.fetch("status.json", {
        cache: "no-store",
        signal: AbortSignal.timeout(5_000),
      });
      if (response.status === 503) return "starting";
      return response.ok ? ((await response.json()) as Status) : undefined;
    } catch {
      return undefined;
    }
  }
}
