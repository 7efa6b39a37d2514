import type { PageElement, PageWindow } from "./browser.ts";
import type { Layout } from "./layout.ts";

/**
 * The side panel that shows one event in detail. The page embeds this class as source text, so it
 * may import only types.
 */
export class Panel {
  readonly #document: PageWindow["document"];
  readonly #layout: Layout;
  readonly #select: (index: number) => void;

  constructor(document: PageWindow["document"], layout: Layout, select: (index: number) => void) {
    this.#document = document;
    this.#layout = layout;
    this.#select = select;
  }

  show(into: PageElement, index: number): void {
    const { data } = this.#layout;
    const event = data.events[index];
    if (event === undefined) return;
    const at = `#${data.first + index}, at ${(event.at / 1000).toFixed(3)} ms, ${event.lane < 0 ? "all nodes" : `node ${data.lanes[event.lane]?.name}`}`;
    into.replaceChildren(
      this.#make("p", "place", at),
      this.#make("h2", event.type, event.what),
      ...this.#ends(index),
      ...this.#details(index),
      this.#make("h3", "", "State after this event"),
      this.#states(index),
      this.#make("h3", "", "Events around it"),
      this.#around(index),
    );
  }

  #make(name: string, className: string, text: string): PageElement {
    const element = this.#document.createElement(name);
    element.className = className;
    element.textContent = text;
    return element;
  }

  #link(text: string, target: () => number, title: string): PageElement {
    const button = this.#make("button", "link", text);
    button.title = title;
    button.type = "button";
    button.addEventListener("click", () => this.#select(target()));
    return button;
  }

  /** Links to the other events of the same message or write. */
  #ends(index: number): readonly PageElement[] {
    const { data } = this.#layout;
    const event = data.events[index];
    const message = data.messages[event?.message ?? -1];
    const write = data.writes[event?.write ?? -1];
    const links: (PageElement | string)[] = [];
    const add = (label: string, at: number | undefined): void => {
      if (at === undefined || at === index) return;
      const ms = ((data.events[at]?.at ?? 0) / 1000).toFixed(3);
      links.push(
        this.#link(
          `${label} #${data.first + at} at ${ms} ms`,
          () => at,
          "go to this event (key m)",
        ),
        " ",
      );
    };
    if (message !== undefined) {
      add("sent", message.sent);
      for (const at of message.received) add(`received${this.#arrivalOf(at)}`, at);
      if (message.sent === undefined) links.push("It was sent before the first recorded event. ");
      if (message.end === "open") links.push("It had not arrived when the run ended. ");
    }
    if (write !== undefined) {
      add("begun", write.begun);
      add("ended", write.ended);
      if (write.ended === undefined) links.push("The run ended before this write completed. ");
    }
    if (links.length === 0) return [];
    const line = this.#make("p", "ends", "");
    line.append(...links);
    return [line];
  }

  #arrivalOf(index: number): string {
    const { arrival = "accepted" } = this.#layout.data.events[index] ?? {};
    return arrival === "accepted" ? "" : ` (${arrival})`;
  }

  #details(index: number): readonly PageElement[] {
    const details = this.#layout.detailsOf(index);
    if (details === undefined) return [];
    return [
      this.#make(
        "pre",
        "",
        typeof details === "string" ? details : JSON.stringify(details, undefined, 1),
      ),
    ];
  }

  /**
   * A table of the nodes' states. Values that this event changed are bold; a click on a value
   * selects the event that set it.
   */
  #states(index: number): PageElement {
    const { lanes, fields, states, events } = this.#layout.data;
    const own = events[index]?.lane;
    const table = this.#make("table", "", "");
    const head = this.#make("tr", "", "");
    head.append(
      this.#make("th", "", ""),
      ...lanes.map(({ name }, lane) => this.#make("th", lane === own ? "own" : "", name)),
    );
    table.append(head);
    const now = lanes.map((_, lane) => this.#layout.stateAt(index, lane));
    const before = own === undefined || own < 0 ? undefined : this.#layout.stateAt(index - 1, own);
    for (const [field, name] of fields.entries()) {
      const row = this.#make("tr", "", "");
      row.append(this.#make("th", "", name));
      for (const [lane, state] of now.entries()) {
        const value = states[state ?? -1]?.[field];
        const isNew = lane === own && before !== undefined && states[before]?.[field] !== value;
        const cell = this.#make(
          "td",
          `${lane === own ? "own" : ""}${isNew ? " new" : ""}${field === 0 ? ` role-${value}` : ""}`,
          "",
        );
        if (value !== undefined) {
          cell.append(
            this.#link(
              String(value),
              () => this.#layout.originOf(index, lane, field) ?? index,
              "select the event that set this value",
            ),
          );
        }
        row.append(cell);
      }
      table.append(row);
    }
    return table;
  }

  /** The visible events before and after this one. */
  #around(index: number): PageElement {
    const { data, shown } = this.#layout;
    const list = this.#make("ol", "around", "");
    const row = shown.indexOf(index);
    for (const at of shown.slice(Math.max(0, row - 8), row + 9)) {
      const item = this.#make("li", at === index ? "here" : "", "");
      const lane = data.lanes[data.events[at]?.lane ?? -1]?.name ?? "all";
      item.append(
        this.#link(`#${data.first + at}  ${lane}  ${this.#layout.textOf(at)}`, () => at, ""),
      );
      list.append(item);
    }
    return list;
  }
}
