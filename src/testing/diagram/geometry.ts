import type { Arrow, Layout } from "./layout.ts";

export interface Point {
  readonly x: number;
  readonly y: number;
}

/** The line of a message, and what is drawn at its end. */
export interface DrawnArrow {
  readonly from: Point;
  readonly to: Point;
  readonly end: "arrow" | "cross" | "bar" | "ring" | "dots";
}

/** The visible part of the diagram, in CSS pixels, and the events that are marked in it. */
export interface View {
  readonly top: number;
  readonly width: number;
  readonly height: number;
  /** The number of device pixels per CSS pixel. */
  readonly ratio: number;
  readonly selected: number;
  readonly hovered: number | undefined;
}

/**
 * The positions of lanes, events and messages in the visible part of the diagram. The page embeds
 * this class as source text, so it may import only types.
 */
export class Geometry {
  /** Height of the row with the names of the nodes, which does not scroll. */
  readonly head = 26;
  view: View = { top: 0, width: 0, height: 0, ratio: 1, selected: 0, hovered: undefined };
  readonly #layout: Layout;

  constructor(layout: Layout) {
    this.#layout = layout;
  }

  /** @returns the middle of a lane; for -1, a point left of all lanes */
  laneX(lane: number): number {
    if (lane < 0) return 96;
    const { width } = this.view;
    const lanes = this.#layout.data.lanes.length;
    const gap = Math.min(110, Math.max(40, (width * 0.5 - 100) / Math.max(1, lanes)));
    return 100 + (lane + 0.5) * gap;
  }

  pointOf(index: number): Point {
    const lane = this.#layout.data.events[index]?.lane ?? -1;
    return { x: this.laneX(lane), y: this.y(index) };
  }

  arrowOf({ message, from, to }: Arrow): DrawnArrow | undefined {
    const { messages, events } = this.#layout.data;
    const { from: sender, to: receiver, end } = messages[message] ?? {};
    if (sender === undefined || receiver === undefined || end === undefined) return undefined;
    const start =
      from === undefined ? { x: this.laneX(sender), y: this.y(to ?? 0) - 14 } : this.pointOf(from);
    if (to !== undefined) {
      const arrival = events[to]?.arrival;
      const line = { from: start, to: this.pointOf(to) };
      if (arrival === "accepted") return { ...line, end: "arrow" };
      return { ...line, end: arrival === "refused" ? "ring" : "cross" };
    }
    // The fraction of its path that is drawn for a message that does not arrive.
    const share = { lost: 0.55, cut: 0.25, nowhere: 0.25, ended: 0.2, open: 0.7, arrived: 1 }[end];
    const x = start.x + (receiver < 0 ? 30 : this.laneX(receiver) - start.x) * share;
    const line = { from: start, to: { x, y: start.y + 14 * share } };
    if (end === "cut") return { ...line, end: "bar" };
    return { ...line, end: end === "lost" || end === "nowhere" ? "cross" : "dots" };
  }

  /** @returns the event whose mark, text or arrow is at this point */
  eventAt({ x, y }: Point): number | undefined {
    const { shown } = this.#layout;
    const right = this.laneX(this.#layout.data.lanes.length - 1) + 24;
    let best: { readonly index: number; readonly distance: number } | undefined;
    const first = this.#layout.rowAt(y - this.head + this.view.top - 30);
    for (let row = first; row < shown.length; row++) {
      const index = shown[row] ?? 0;
      const at = this.pointOf(index);
      if (at.y > y + 30) break;
      const isBeside = x > right || x < 90 || (this.#layout.data.events[index]?.lane ?? -1) < 0;
      const distance = Math.hypot(isBeside ? 0 : at.x - x, at.y - y);
      if (distance < (best?.distance ?? (isBeside ? 14 : 12))) best = { index, distance };
    }
    return best?.index ?? this.#arrowAt({ x, y });
  }

  #arrowAt(point: Point): number | undefined {
    for (const arrow of this.#layout.arrows) {
      if (
        this.isOutside(this.y(arrow.from ?? arrow.to ?? 0), this.y(arrow.to ?? arrow.from ?? 0))
      ) {
        continue;
      }
      const drawn = this.arrowOf(arrow);
      if (drawn !== undefined && this.#distance(point, drawn.from, drawn.to) < 5) {
        return arrow.from ?? arrow.to;
      }
    }
    return undefined;
  }

  #distance(point: Point, from: Point, to: Point): number {
    const dx = to.x - from.x;
    const dy = to.y - from.y;
    const share = Math.min(
      1,
      Math.max(
        0,
        ((point.x - from.x) * dx + (point.y - from.y) * dy) / Math.max(1, dx * dx + dy * dy),
      ),
    );
    return Math.hypot(from.x + share * dx - point.x, from.y + share * dy - point.y);
  }

  y(index: number): number {
    return this.head + this.#layout.yOf(index) - this.view.top;
  }

  /** Lanes and open writes end here, a little below the last event. */
  end(): number {
    return this.y(this.#layout.y.length - 1) + 14;
  }

  /** Whether the range between these two heights is entirely outside the visible part. */
  isOutside(from: number, to: number): boolean {
    return Math.max(from, to) < this.head - 20 || Math.min(from, to) > this.view.height + 20;
  }
}
