import type { Ink } from "./browser.ts";
import type { DrawnArrow, Geometry, Point, View } from "./geometry.ts";
import type { Arrow, Layout } from "./layout.ts";
import type { DiagramEvent, RoleSpan } from "./model.ts";

/**
 * Draws the visible part of the diagram. The page embeds this class as source text, so it may
 * import only types.
 */
export class Painter {
  readonly #ink: Ink;
  readonly #layout: Layout;
  readonly #geometry: Geometry;
  readonly #colour: (name: string) => string;
  readonly #spans: readonly (readonly RoleSpan[])[];

  /** @param colour looks up a colour of the page's style by its name */
  constructor(ink: Ink, layout: Layout, geometry: Geometry, colour: (name: string) => string) {
    const { lanes, spans } = layout.data;
    this.#ink = ink;
    this.#layout = layout;
    this.#geometry = geometry;
    this.#colour = colour;
    this.#spans = lanes.map((_, lane) => spans.filter((span) => span.lane === lane));
  }

  draw(view: View): void {
    const ink = this.#ink;
    this.#geometry.view = view;
    ink.setTransform(view.ratio, 0, 0, view.ratio, 0, 0);
    ink.fillStyle = this.#colour("paper");
    ink.fillRect(0, 0, view.width, view.height);
    ink.textBaseline = "middle";
    ink.font = "12px system-ui, sans-serif";
    this.#drawSelection();
    for (const lane of this.#spans.keys()) this.#drawLane(lane);
    this.#drawWrites();
    for (const arrow of this.#layout.arrows) this.#drawArrow(arrow);
    this.#drawEvents();
    this.#drawHead();
  }

  #line(from: Point, to: Point): void {
    const ink = this.#ink;
    ink.beginPath();
    ink.moveTo(from.x, from.y);
    ink.lineTo(to.x, to.y);
    ink.stroke();
  }

  #cross({ x, y }: Point, size: number): void {
    this.#line({ x: x - size, y: y - size }, { x: x + size, y: y + size });
    this.#line({ x: x - size, y: y + size }, { x: x + size, y: y - size });
  }

  #drawSelection(): void {
    const { selected, width } = this.#geometry.view;
    const y = this.#geometry.y(selected);
    if (this.#geometry.isOutside(y, y)) return;
    this.#ink.fillStyle = this.#colour("band");
    this.#ink.fillRect(0, y - 9, width, 18);
  }

  /** Roles differ in width and dashes too, for readers who cannot tell the colours apart. */
  #drawLane(lane: number): void {
    const ink = this.#ink;
    const x = this.#geometry.laneX(lane);
    const spans = this.#spans[lane] ?? [];
    for (const [at, { from, role }] of spans.entries()) {
      const next = spans[at + 1];
      const top = Math.max(
        this.#geometry.head,
        from < 0 ? this.#geometry.head : this.#geometry.y(from),
      );
      const bottom = Math.min(
        this.#geometry.view.height,
        next === undefined ? this.#geometry.end() : this.#geometry.y(next.from),
      );
      if (bottom <= top) continue;
      ink.strokeStyle = this.#colour(role);
      ink.lineWidth = {
        leader: 9,
        candidate: 6,
        follower: 4,
        fenced: 4,
        paused: 4,
        down: 1,
        unknown: 1,
      }[role];
      ink.setLineDash(
        {
          leader: [],
          candidate: [],
          follower: [],
          fenced: [2, 4],
          paused: [8, 5],
          down: [2, 5],
          unknown: [2, 5],
        }[role],
      );
      this.#line({ x, y: top }, { x, y: bottom });
    }
    ink.setLineDash([]);
  }

  /** Draws writes as bars next to the lane, hollow if they are not on the disk. */
  #drawWrites(): void {
    const ink = this.#ink;
    const { writes } = this.#layout.data;
    for (const { lane, begun, ended, how, durable } of writes) {
      const from = begun === undefined ? this.#geometry.head : this.#geometry.y(begun);
      const to = ended === undefined ? this.#geometry.end() : this.#geometry.y(ended);
      const isShown = [begun, ended].some(
        (index) => index !== undefined && this.#layout.isShown(index),
      );
      if (!isShown || this.#geometry.isOutside(from, to)) continue;
      const x = this.#geometry.laneX(lane) - 13;
      ink.lineWidth = 1;
      ink.fillStyle = this.#colour("write");
      ink.strokeStyle = ink.fillStyle;
      if (durable === true) ink.fillRect(x, from, 5, Math.max(2, to - from));
      else ink.strokeRect(x + 0.5, from, 4, Math.max(2, to - from));
      if (how === "done" || how === undefined) continue;
      ink.strokeStyle = this.#colour("violation");
      ink.lineWidth = 2;
      this.#cross({ x: x + 2.5, y: to }, 4);
    }
  }

  #drawArrow(arrow: Arrow): void {
    const { from = arrow.to ?? 0, to = arrow.from ?? 0 } = arrow;
    if (this.#geometry.isOutside(this.#geometry.y(from), this.#geometry.y(to))) return;
    const drawn = this.#geometry.arrowOf(arrow);
    if (drawn === undefined) return;
    const ink = this.#ink;
    const { selected, hovered } = this.#geometry.view;
    const isMarked = [selected, hovered].some(
      (index) => index !== undefined && (index === arrow.from || index === arrow.to),
    );
    ink.strokeStyle = this.#colour(this.#colourOf(arrow.message));
    ink.fillStyle = ink.strokeStyle;
    ink.lineWidth = isMarked ? 3 : 1.2;
    if (drawn.end === "dots") ink.setLineDash([2, 3]);
    this.#line(drawn.from, drawn.to);
    ink.setLineDash([]);
    this.#drawEnd(drawn);
  }

  /** The colour of a message: `phase1` for elections, `phase2` for entries, `other`. */
  #colourOf(message: number): string {
    const type = this.#layout.data.messages[message]?.type ?? "";
    if (["prepare", "promise", "reject"].includes(type)) return "phase1";
    return ["sync", "sync-request", "accept", "accepted", "nack", "decide"].includes(type)
      ? "phase2"
      : "other";
  }

  #drawEnd({ from, to, end }: DrawnArrow): void {
    const ink = this.#ink;
    const angle = Math.atan2(to.y - from.y, to.x - from.x);
    const turned = (by: number, length: number): Point => ({
      x: to.x - length * Math.cos(angle + by),
      y: to.y - length * Math.sin(angle + by),
    });
    switch (end) {
      case "arrow":
        ink.beginPath();
        for (const { x, y } of [to, turned(0.4, 9), turned(-0.4, 9)]) ink.lineTo(x, y);
        ink.closePath();
        ink.fill();
        return;
      case "ring":
        ink.beginPath();
        ink.arc(to.x, to.y, 5, 0, 7);
        ink.stroke();
        return;
      case "bar":
        ink.lineWidth = 3;
        this.#line({ x: to.x, y: to.y - 6 }, { x: to.x, y: to.y + 6 });
        return;
      case "cross":
        ink.strokeStyle = this.#colour("violation");
        ink.lineWidth = 2;
        this.#cross(to, 4);
        return;
      default: // a dotted line has no mark at its end
    }
  }

  #drawEvents(): void {
    const { events } = this.#layout.data;
    const { shown } = this.#layout;
    const { selected, height, top } = this.#geometry.view;
    const selectedY = this.#geometry.y(selected);
    let freeFrom = Number.NEGATIVE_INFINITY;
    for (let row = this.#layout.rowAt(top - 20); row < shown.length; row++) {
      const index = shown[row] ?? 0;
      const event = events[index];
      const y = this.#geometry.y(index);
      if (event === undefined || y > height + 20) break;
      this.#drawMark(event, this.#geometry.pointOf(index), index === selected);
      // Labels are drawn only if they do not overlap. The selected event's label has priority.
      const isFree =
        index === selected ||
        (y >= freeFrom && (Math.abs(y - selectedY) >= 14 || y > selectedY + 14));
      if (!isFree) continue;
      freeFrom = y + 14;
      this.#drawText(index, event, y);
    }
  }

  #drawText(index: number, event: DiagramEvent, y: number): void {
    const ink = this.#ink;
    const { data } = this.#layout;
    const x = this.#geometry.laneX(data.lanes.length - 1) + 50;
    ink.textAlign = "right";
    ink.fillStyle = this.#colour("faint");
    ink.fillText(`${(event.at / 1000).toFixed(3)}`, 84, y);
    ink.textAlign = "left";
    ink.fillStyle = this.#colour(event.type === "violation" ? "violation" : "ink");
    ink.fillText(`${data.lanes[event.lane]?.name ?? "all"}`, x, y);
    ink.fillText(this.#layout.textOf(index).slice(0, 200), x + 22, y);
  }

  #drawMark(event: DiagramEvent, { x, y }: Point, isSelected: boolean): void {
    const ink = this.#ink;
    ink.lineWidth = 2;
    ink.strokeStyle = this.#colour("ink");
    ink.fillStyle = ink.strokeStyle;
    switch (event.type) {
      case "decided":
      case "applied":
        this.#drawSlot(event, { x, y });
        break;
      case "violation":
        this.#drawViolation({ x, y });
        break;
      case "crash":
      case "fenced":
        this.#cross({ x, y }, 6);
        break;
      case "note":
        ink.setLineDash([1, 4]);
        ink.lineWidth = 1;
        this.#line(
          { x: event.lane < 0 ? 92 : x - 12, y },
          { x: event.lane < 0 ? this.#geometry.laneX(this.#spans.length - 1) + 24 : x + 12, y },
        );
        ink.setLineDash([]);
        break;
      case "input":
      case "settled":
      case "answered":
        ink.lineWidth = 1;
        this.#line({ x: x - 22, y }, { x: x - 16, y });
        break;
      case "write-begun":
      case "write-ended":
        break;
      default:
        ink.fillRect(x - 2.5, y - 2.5, 5, 5);
    }
    if (!isSelected) return;
    ink.strokeStyle = this.#colour("ink");
    ink.lineWidth = 2;
    ink.beginPath();
    ink.arc(x, y, 10, 0, 7);
    ink.stroke();
  }

  /** Draws a tick with the decided slot next to it, or a short tick for applied entries. */
  #drawSlot({ type, slot = 0 }: DiagramEvent, { x, y }: Point): void {
    const ink = this.#ink;
    if (type === "applied") return this.#line({ x: x + 6, y }, { x: x + 10, y });
    ink.lineWidth = 3;
    this.#line({ x: x - 2, y }, { x: x + 13, y });
    ink.textAlign = "left";
    ink.fillStyle = this.#colour("ink");
    ink.fillText(String(slot), x + 15, y);
  }

  #drawViolation({ x, y }: Point): void {
    const ink = this.#ink;
    ink.fillStyle = this.#colour("violation");
    ink.fillRect(92, y - 1, this.#geometry.laneX(this.#spans.length - 1) + 24 - 92, 2);
    ink.beginPath();
    ink.moveTo(x, y - 9);
    ink.lineTo(x + 9, y);
    ink.lineTo(x, y + 9);
    ink.lineTo(x - 9, y);
    ink.closePath();
    ink.fill();
  }

  #drawHead(): void {
    const ink = this.#ink;
    ink.fillStyle = this.#colour("paper");
    ink.fillRect(0, 0, this.#geometry.view.width, this.#geometry.head);
    ink.textAlign = "right";
    ink.fillStyle = this.#colour("faint");
    ink.fillText("ms", 84, 13);
    ink.textAlign = "center";
    ink.fillStyle = this.#colour("ink");
    for (const [lane, { name }] of this.#layout.data.lanes.entries()) {
      ink.fillText(`node ${name}`, this.#geometry.laneX(lane), 13);
    }
    ink.fillStyle = this.#colour("line");
    ink.fillRect(0, this.#geometry.head - 1, this.#geometry.view.width, 1);
  }
}
