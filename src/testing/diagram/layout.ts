import type { DiagramData } from "./model.ts";

/** Which events are shown. */
export interface Filter {
  readonly hiddenKinds: ReadonlySet<string>;
  readonly hiddenLanes: ReadonlySet<number>;
  /** Words that an event must all contain. Numbers match exactly: 14 does not match 145. */
  readonly text: string;
}

/** `order`: each shown event has a row. `time`: distances are proportional to virtual time. */
export type Scale = "order" | "time";

/**
 * A message as a line between two events. `to` is undefined if the message did not arrive, and
 * `from` is undefined if it was sent before the first recorded event.
 */
export interface Arrow {
  readonly message: number;
  readonly from: number | undefined;
  readonly to: number | undefined;
}

/**
 * Determines which events are shown, and their vertical positions in the diagram. It does not
 * depend on a browser. The page embeds this class as source text, so it may import only types.
 */
export class Layout {
  readonly data: DiagramData;
  /** Indexes of the events that are shown, in order. */
  shown: readonly number[] = [];
  /** The vertical position of each event by index. Hidden events lie between the shown ones. */
  readonly y: Float64Array;
  arrows: readonly Arrow[] = [];
  height = 0;
  scale: Scale = "order";
  /** The height of a row, or of a millisecond if the scale is `time`. */
  zoom = 18;
  readonly #texts: (string | undefined)[] = [];
  readonly #fullTexts: (string | undefined)[] = [];
  #isShown: ReadonlySet<number> = new Set();
  #filter: Filter = { hiddenKinds: new Set(), hiddenLanes: new Set(), text: "" };

  constructor(data: DiagramData) {
    this.data = data;
    this.y = new Float64Array(data.events.length);
  }

  /** @param pinned an event that the filter does not hide */
  show(filter: Filter, pinned: number | undefined): void {
    this.#filter = filter;
    const patterns = this.#patterns(filter.text);
    this.shown = this.data.events.flatMap((_, index) =>
      index === pinned || this.#passes(index, patterns) ? [index] : [],
    );
    this.#isShown = new Set(this.shown);
    this.#updateArrows();
    this.arrange(this.scale, this.zoom);
  }

  /** Shows this event although the filter hides it. @returns whether other events moved */
  pin(index: number): boolean {
    if (this.isShown(index)) return false;
    this.show(this.#filter, index);
    return true;
  }

  isShown(index: number): boolean {
    return this.#isShown.has(index);
  }

  arrange(scale: Scale, zoom: number): void {
    const { events } = this.data;
    const start = events[0]?.at ?? 0;
    const spanMs = ((events.at(-1)?.at ?? 0) - start) / 1000;
    const rows = scale === "order" ? this.shown.length : spanMs;
    // Browsers limit the height of a page; this is below the limits of all of them.
    const most = 8_000_000 / Math.max(1, rows);
    const least = scale === "order" ? 4 : Math.min(most, 400 / Math.max(1, spanMs));
    this.scale = scale;
    this.zoom = Math.min(most, scale === "order" ? 60 : 20_000, Math.max(least, zoom));
    this.height = rows * this.zoom + 60;
    let row = 0;
    for (const [index, { at }] of events.entries()) {
      const isShown = this.shown[row] === index;
      const inOrder = (isShown ? row + 0.75 : row + 0.25) * this.zoom;
      this.y[index] = scale === "order" ? inOrder : 20 + ((at - start) / 1000) * this.zoom;
      if (isShown) row += 1;
    }
  }

  /** @returns the index in `shown` of the first event that is not above `y` */
  rowAt(y: number): number {
    let low = 0;
    let high = this.shown.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.yOf(this.shown[middle]) < y) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  yOf(index: number | undefined): number {
    return index === undefined ? 0 : (this.y[index] ?? 0);
  }

  /**
   * @returns the next shown event below (1) or above (-1), within `lane` if given, or undefined if
   * there is none
   */
  next(from: number, step: 1 | -1, lane?: number): number | undefined {
    const { events } = this.data;
    const at = this.shown.findIndex((index) => index >= from);
    const start = at < 0 ? this.shown.length : at;
    // If `from` is hidden, `start` is already the row after it.
    const begin = step > 0 && this.shown[start] !== from ? start : start + step;
    for (let row = begin; row >= 0 && row < this.shown.length; row += step) {
      const index = this.shown[row];
      if (index !== undefined && (lane === undefined || events[index]?.lane === lane)) return index;
    }
    return undefined;
  }

  /**
   * Returns an event's details. Those of an arrival are stored with the event that sent the
   * message.
   */
  detailsOf(index: number): unknown {
    const event = this.data.events[index];
    if (event === undefined || event.details !== undefined || event.message === undefined) {
      return event?.details;
    }
    return this.data.events[this.data.messages[event.message]?.sent ?? -1]?.details;
  }

  /** Describes an event in one line. */
  textOf(index: number): string {
    const known = this.#texts[index];
    if (known !== undefined) return known;
    const event = this.data.events[index];
    const details = this.detailsOf(index);
    // `what` already includes the type.
    const rest = this.#abbreviate(
      typeof details === "object" && !Array.isArray(details)
        ? { ...details, type: undefined }
        : details,
    );
    const suffix = rest === "" ? "" : `  ${rest}`;
    const text = event === undefined ? "" : `${event.what}${suffix}`;
    this.#texts[index] = text;
    return text;
  }

  /**
   * @returns the event that set a field of a lane's state to the value that it has after the event
   * `index`
   */
  originOf(index: number, lane: number, field: number): number | undefined {
    const { events, states } = this.data;
    const now = this.stateAt(index, lane);
    const value = now === undefined ? undefined : states[now]?.[field];
    let origin: number | undefined;
    for (let at = index; at >= 0; at--) {
      const event = events[at];
      if (event?.lane !== lane || event.state === undefined) continue;
      if (states[event.state]?.[field] !== value) break;
      origin = at;
    }
    return origin;
  }

  /** @returns the index in `states` of a lane's state after the event `index` */
  stateAt(index: number, lane: number): number | undefined {
    const { events } = this.data;
    for (let at = index; at >= 0; at--) {
      if (events[at]?.lane === lane && events[at]?.state !== undefined) return events[at]?.state;
    }
    return undefined;
  }

  /** Returns the next event of the same message or write, wrapping around after the last one. */
  otherEnd(index: number): number | undefined {
    const event = this.data.events[index];
    if (event?.write !== undefined) {
      const { begun, ended } = this.data.writes[event.write] ?? {};
      return index === begun ? ended : begun;
    }
    if (event?.message === undefined) return undefined;
    const { sent, received = [] } = this.data.messages[event.message] ?? {};
    const ends = [...(sent === undefined ? [] : [sent]), ...received];
    return ends[(ends.indexOf(index) + 1) % ends.length];
  }

  #passes(index: number, patterns: readonly RegExp[]): boolean {
    const event = this.data.events[index];
    if (event === undefined) return false;
    if (event.type === "violation") return true;
    const { hiddenKinds, hiddenLanes } = this.#filter;
    if (hiddenKinds.has(event.kind) || hiddenLanes.has(event.lane)) return false;
    if (event.message !== undefined) {
      const { from = -1, to = -1 } = this.data.messages[event.message] ?? {};
      if (hiddenLanes.has(from) || hiddenLanes.has(to)) return false;
    }
    return (
      patterns.length === 0 || patterns.every((pattern) => pattern.test(this.#fullTextOf(index)))
    );
  }

  /** The text that filters search: `textOf` leaves out some details. */
  #fullTextOf(index: number): string {
    const known = this.#fullTexts[index];
    if (known !== undefined) return known;
    const text = `${this.data.events[index]?.what} ${JSON.stringify(this.detailsOf(index) ?? "")}`;
    this.#fullTexts[index] = text;
    return text;
  }

  #patterns(text: string): readonly RegExp[] {
    const words = text.split(/\s+/).filter((word) => word !== "");
    return words.map((word) => {
      const literal = word.replace(/[.*+?^${}()|[\]\\]/g, "\\$&");
      const before = /^\d/.test(word) ? "(?<![\\d.])" : "";
      const after = /\d$/.test(word) ? "(?!\\d)" : "";
      return new RegExp(before + literal + after, "i");
    });
  }

  #updateArrows(): void {
    const arrows: Arrow[] = [];
    for (const [message, { sent, received }] of this.data.messages.entries()) {
      const ends = received.filter(
        (index) => this.isShown(index) || (sent !== undefined && this.isShown(sent)),
      );
      for (const to of ends) arrows.push({ message, from: sent, to });
      if (ends.length === 0 && sent !== undefined && this.isShown(sent)) {
        arrows.push({ message, from: sent, to: undefined });
      }
    }
    this.arrows = arrows;
  }

  /** Formats details, omitting fields that rarely matter to a reader, such as checksums. */
  #abbreviate(details: unknown): string {
    if (typeof details !== "object" || details === null) {
      return details === undefined ? "" : String(details);
    }
    if (Array.isArray(details)) {
      // A long list of entries is abbreviated to its first and last.
      const isLong = details.length > 3 && details.every((each) => typeof each === "string");
      const ends = isLong ? [details[0], "..", details.at(-1)] : details;
      return `[${ends.map((each) => this.#abbreviate(each)).join(" ")}]`;
    }
    const fields = Object.entries(details).filter(
      ([key]) => !/chain|^compacted|^seq$|^configVersion$/i.test(key),
    );
    return fields
      .map(([key, value]) =>
        key === "type" ? this.#abbreviate(value) : `${key} ${this.#abbreviate(value)}`,
      )
      .filter((part) => part !== "")
      .join(", ");
  }
}
