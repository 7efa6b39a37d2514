import type { PageElement, PageEvent, PageWindow } from "./browser.ts";
import type { DrawnArrow, Geometry, Point } from "./geometry.ts";
import type { Filter, Layout, Scale } from "./layout.ts";
import type { DiagramData } from "./model.ts";
import type { Painter } from "./painter.ts";
import type { Panel } from "./panel.ts";

/** The page's other classes. `Page` receives them as values because it must not import them. */
export interface Parts {
  readonly Layout: typeof Layout;
  readonly Geometry: typeof Geometry;
  readonly Painter: typeof Painter;
  readonly Panel: typeof Panel;
}

/**
 * The page's controller, which handles the keyboard, the mouse and the filters. The page embeds
 * this class as source text, so it may import only types. It is available as `diagram` in the
 * browser's console.
 */
export class Page {
  readonly data: DiagramData;
  /** How long the last drawing took. */
  drawMs = 0;
  readonly #window: PageWindow;
  readonly #layout: Layout;
  readonly #geometry: Geometry;
  readonly #painter: Painter;
  readonly #panel: Panel;
  readonly #canvas: PageElement;
  readonly #scroll: PageElement;
  readonly #hiddenKinds: Set<string>;
  readonly #hiddenLanes = new Set<number>();
  readonly #colours = new Map<string, string>();
  #selected = 0;
  #hovered: number | undefined;
  #isDrawScheduled = false;
  #addressTimer: number | undefined;

  constructor(window: PageWindow, { Layout, Geometry, Painter, Panel }: Parts, data: DiagramData) {
    this.data = data;
    this.#window = window;
    this.#canvas = this.#element("canvas");
    this.#scroll = this.#element("scroll");
    this.#layout = new Layout(data);
    this.#geometry = new Geometry(this.#layout);
    const ink = this.#canvas.getContext("2d");
    if (ink === null) throw new Error("this browser does not support canvas drawing");
    this.#painter = new Painter(ink, this.#layout, this.#geometry, (name) => this.#colour(name));
    this.#panel = new Panel(window.document, this.#layout, (index) => this.#selectIndex(index));
    this.#hiddenKinds = new Set(["heartbeat", "heartbeat-reply", "clients", "applied"]);
    this.#createFilters();
    this.#listen();
    this.#applyFilters();
    this.#selectIndex(this.#eventIn(this.#window.location.hash) ?? data.violation ?? 0);
  }

  /** The number of the selected event. */
  get selected(): number {
    return this.data.first + this.#selected;
  }

  /** The number of events that pass the filters. */
  get shown(): number {
    return this.#layout.shown.length;
  }

  /** Selects an event by its number. */
  select(number: number): void {
    this.#selectIndex(number - this.data.first);
  }

  /** Where an event is drawn on the canvas. */
  pointOf(number: number): Point {
    return this.#geometry.pointOf(number - this.data.first);
  }

  /** The arrows of the message that an event sent or received: one for each arrival. */
  arrowsOf(number: number): readonly DrawnArrow[] {
    const message = this.data.events[number - this.data.first]?.message;
    const arrows = this.#layout.arrows.filter((arrow) => arrow.message === message);
    return arrows.flatMap((arrow) => this.#geometry.arrowOf(arrow) ?? []);
  }

  laneX(lane: number): number {
    return this.#geometry.laneX(lane);
  }

  #element(id: string): PageElement {
    const element = this.#window.document.getElementById(id);
    if (element === null) throw new Error(`the page has no #${id}`);
    return element;
  }

  #colour(name: string): string {
    let colour = this.#colours.get(name);
    if (colour === undefined) {
      const { document } = this.#window;
      colour = this.#window
        .getComputedStyle(document.documentElement)
        .getPropertyValue(`--${name}`)
        .trim();
      this.#colours.set(name, colour);
    }
    return colour;
  }

  /** Returns the index of the event that a URL refers to, as in `#e=7242`. */
  #eventIn(address: string): number | undefined {
    const number = /#e=(\d+)$/.exec(address)?.[1];
    const index = Number(number ?? Number.NaN) - this.data.first;
    return this.data.events[index] === undefined ? undefined : index;
  }

  #selectIndex(index: number): void {
    if (this.data.events[index] === undefined) return;
    this.#selected = index;
    if (this.#layout.pin(index)) this.#updateHeight();
    this.#scrollToSelected();
    this.#updateAddress();
    this.#panel.show(this.#element("panel"), index);
    this.#element("said").textContent = `event ${this.selected}: ${this.#layout.textOf(index)}`;
    this.#draw();
  }

  /**
   * Updates the URL once the user stops stepping, because browsers reject a URL change on every
   * repeat of a held key.
   */
  #updateAddress(): void {
    this.#window.clearTimeout(this.#addressTimer);
    this.#addressTimer = this.#window.setTimeout(
      () => this.#window.history.replaceState(undefined, "", `#e=${this.selected}`),
      100,
    );
  }

  #scrollToSelected(): void {
    const y = this.#layout.yOf(this.#selected);
    const { scrollTop, clientHeight } = this.#scroll;
    const margin = Math.min(120, clientHeight / 4);
    if (y < scrollTop + margin || y > scrollTop + clientHeight - this.#geometry.head - margin) {
      this.#scroll.scrollTop = y - clientHeight / 2;
    }
  }

  #applyFilters(): void {
    const filter: Filter = {
      hiddenKinds: this.#hiddenKinds,
      hiddenLanes: this.#hiddenLanes,
      text: this.#element("search").value,
    };
    this.#layout.show(filter, this.#selected);
    this.#element("count").textContent =
      `${this.#layout.shown.length} of ${this.data.events.length} events`;
    this.#updateHeight();
    this.#scroll.scrollTop = this.#layout.yOf(this.#selected) - this.#scroll.clientHeight / 2;
    this.#panel.show(this.#element("panel"), this.#selected);
    this.#draw();
  }

  /** Sets the height of the scrolled element to that of the entire diagram. */
  #updateHeight(): void {
    this.#element("tall").style["height"] =
      `${Math.ceil(this.#layout.height + this.#geometry.head)}px`;
  }

  /** @param y the canvas position whose event stays in place */
  #zoom(
    factor: number,
    y: number = this.#layout.yOf(this.#selected) - this.#scroll.scrollTop,
  ): void {
    this.#arrange(this.#layout.scale, this.#layout.zoom * factor, y);
  }

  #arrange(scale: Scale, zoom: number, y: number): void {
    const row = this.#layout.rowAt(this.#scroll.scrollTop + y);
    const kept = this.#layout.shown[Math.min(row, this.#layout.shown.length - 1)];
    this.#layout.arrange(scale, zoom);
    this.#updateHeight();
    this.#scroll.scrollTop = this.#layout.yOf(kept) - y;
    this.#draw();
  }

  #toggleScale(): void {
    const isOrder = this.#layout.scale === "order";
    this.#arrange(
      isOrder ? "time" : "order",
      isOrder ? 40 : 18,
      this.#layout.yOf(this.#selected) - this.#scroll.scrollTop,
    );
    this.#element("scale").textContent = isOrder ? "by time" : "by order";
    this.#scrollToSelected();
  }

  /** Schedules a single redraw for the next frame. */
  #draw(): void {
    if (this.#isDrawScheduled) return;
    this.#isDrawScheduled = true;
    this.#window.requestAnimationFrame(() => {
      this.#isDrawScheduled = false;
      const startedAt = this.#window.performance.now();
      const { clientWidth: width, clientHeight: height, scrollTop: top } = this.#scroll;
      const ratio = this.#window.devicePixelRatio;
      if (this.#canvas.width !== Math.round(width * ratio)) {
        this.#canvas.width = Math.round(width * ratio);
      }
      if (this.#canvas.height !== Math.round(height * ratio)) {
        this.#canvas.height = Math.round(height * ratio);
      }
      this.#canvas.style["width"] = `${width}px`;
      this.#canvas.style["height"] = `${height}px`;
      this.#painter.draw({
        top,
        width,
        height,
        ratio,
        selected: this.#selected,
        hovered: this.#hovered,
      });
      this.drawMs = this.#window.performance.now() - startedAt;
    });
  }

  #createFilters(): void {
    const counts = new Map<string, number>();
    for (const { kind } of this.data.events) counts.set(kind, (counts.get(kind) ?? 0) + 1);
    const kinds = [...counts.keys()].filter((kind) => kind !== "violation").toSorted();
    this.#element("kinds").append(
      ...kinds.map((kind) =>
        this.#checkbox(`${kind} (${counts.get(kind)})`, this.#hiddenKinds, kind),
      ),
    );
    this.#element("lanes").append(
      ...this.data.lanes.map(({ name }, lane) =>
        this.#checkbox(`node ${name}`, this.#hiddenLanes, lane),
      ),
    );
  }

  #checkbox<Key>(text: string, hidden: Set<Key>, key: Key): PageElement {
    const { document } = this.#window;
    const label = document.createElement("label");
    const box = document.createElement("input");
    box.type = "checkbox";
    box.checked = !hidden.has(key);
    box.addEventListener("change", () => {
      if (box.checked) hidden.delete(key);
      else hidden.add(key);
      this.#applyFilters();
    });
    label.append(box, ` ${text}`);
    return label;
  }

  #listen(): void {
    const window = this.#window;
    window.addEventListener("keydown", (event) => this.#onKey(event));
    window.addEventListener("resize", () => this.#draw());
    // By now `#updateAddress` may have put the last event back into the address.
    window.addEventListener("hashchange", ({ newURL }) =>
      this.#selectIndex(this.#eventIn(newURL) ?? this.#selected),
    );
    window.matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => {
      this.#colours.clear();
      this.#draw();
    });
    this.#scroll.addEventListener("scroll", () => this.#draw());
    this.#scroll.addEventListener("wheel", (event) => this.#onWheel(event), { passive: false });
    this.#canvas.addEventListener("mousemove", (event) => {
      this.#hovered = this.#geometry.eventAt(this.#pointer(event));
      this.#canvas.title = this.#hovered === undefined ? "" : this.#layout.textOf(this.#hovered);
      this.#canvas.style["cursor"] = this.#hovered === undefined ? "default" : "pointer";
      this.#draw();
    });
    this.#canvas.addEventListener("click", (event) =>
      this.#selectIndex(this.#geometry.eventAt(this.#pointer(event)) ?? this.#selected),
    );
    this.#element("search").addEventListener("input", () => this.#applyFilters());
    const buttons: readonly (readonly [id: string, key: string])[] = [
      ["closer", "+"],
      ["farther", "-"],
      ["scale", "t"],
      ["up", "ArrowUp"],
      ["down", "ArrowDown"],
    ];
    for (const [id, key] of buttons) {
      this.#element(id).addEventListener("click", () => this.#press(key));
    }
    const violation = this.#element("violation");
    violation.hidden = this.data.violation === undefined;
    violation.addEventListener("click", () => this.#press("v"));
  }

  #pointer({ clientX, clientY }: PageEvent): Point {
    const { left, top } = this.#canvas.getBoundingClientRect();
    return { x: clientX - left, y: clientY - top };
  }

  /** Zooms at the pointer while Ctrl is pressed; otherwise the browser scrolls. */
  #onWheel(event: PageEvent): void {
    if (!event.ctrlKey && !event.metaKey) return;
    event.preventDefault();
    this.#zoom(event.deltaY < 0 ? 1.2 : 1 / 1.2, this.#pointer(event).y - this.#geometry.head);
  }

  #onKey(event: PageEvent): void {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    if (event.target === this.#element("search")) {
      if (event.key === "Escape" || event.key === "Enter") event.target.blur();
      return;
    }
    if (this.#press(event.key)) event.preventDefault();
  }

  /** @returns whether the key is a shortcut */
  #press(key: string): boolean {
    const lane = this.data.events[this.#selected]?.lane;
    const to = (index: number | undefined): void => this.#selectIndex(index ?? this.#selected);
    const keys: Readonly<Record<string, () => void>> = {
      ArrowDown: () => to(this.#layout.next(this.#selected, 1)),
      ArrowUp: () => to(this.#layout.next(this.#selected, -1)),
      ArrowRight: () => to(this.#layout.next(this.#selected, 1, lane)),
      ArrowLeft: () => to(this.#layout.next(this.#selected, -1, lane)),
      Home: () => to(this.#layout.shown[0]),
      End: () => to(this.#layout.shown.at(-1)),
      m: () => to(this.#layout.otherEnd(this.#selected)),
      v: () => to(this.data.violation),
      t: () => this.#toggleScale(),
      "+": () => this.#zoom(1.5),
      "=": () => this.#zoom(1.5),
      "-": () => this.#zoom(1 / 1.5),
      "0": () =>
        this.#arrange(
          this.#layout.scale,
          this.#layout.scale === "order" ? 18 : 40,
          this.#layout.yOf(this.#selected) - this.#scroll.scrollTop,
        ),
      "/": () => this.#element("search").focus(),
    };
    const action = Object.hasOwn(keys, key) ? keys[key] : undefined;
    action?.();
    return action !== undefined;
  }
}
