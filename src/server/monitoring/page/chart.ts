import type { Leadership, TrafficPoint } from "../history.ts";
import type { Status } from "../status.ts";
import type { Elements, PageElement } from "./elements.ts";
import type { Texts } from "./texts.ts";

/**
 * Draws the last hour on the status page: this node's traffic, a lane for each leader, and a list
 * of leader changes. The class's source is inlined in the page, so it may import only types.
 */
export class Chart {
  readonly #elements: Elements;
  readonly #texts: Texts;
  /** The time range of the chart, in ms. */
  #fromMs = 0;
  #throughMs = 0;

  constructor(elements: Elements, texts: Texts) {
    this.#elements = elements;
    this.#texts = texts;
  }

  /** Builds the chart. `changes` provides its leader information as text. */
  rows(status: Status): readonly PageElement[] {
    const { nowMs, startedAtMs, rates, leaderships, nodes } = status;
    const traffic: readonly TrafficPoint[] =
      rates === undefined
        ? status.traffic
        : [...status.traffic, [nowMs, rates.timestamps, rates.numbers]];
    this.#throughMs = nowMs;
    this.#fromMs = Math.min(Math.max(startedAtMs, nowMs - 3_600_000), nowMs - 60_000);
    const names = [
      ...new Set([
        ...nodes.map(({ node }) => `node ${node}`),
        ...leaderships.map(({ name }) => name),
      ]),
    ];
    return [
      ...this.#trafficRow("Timestamps", traffic, 1),
      ...this.#trafficRow("Numbers", traffic, 2),
      ...(names.length < 2
        ? []
        : [
            this.#elements.create("span", "caption", "Leader"),
            ...names.flatMap((name) => this.#lane(name, leaderships)),
          ]),
      this.#elements.create("span"),
      this.#axis(),
    ];
  }

  /** Describes the leader changes, newest first. */
  changes(leaderships: readonly Leadership[]): readonly string[] {
    return leaderships
      .flatMap(({ name, epoch, fromMs }, index) => {
        const before = leaderships[index - 1];
        if (before === undefined || (before.name === name && before.epoch === epoch)) return [];
        const gapMs = fromMs - (before.throughMs ?? fromMs);
        // Other nodes may have had a leader, because a partitioned node learns of it late.
        const gap =
          gapMs < 1_000 ? "" : `; this node knew of no leader for ${this.#texts.elapsed(gapMs)}`;
        const from = before.name === name ? "was elected again" : `took over from ${before.name}`;
        return [`${this.#texts.time(fromMs)} ${name} ${from}${gap}`];
      })
      .reverse();
  }

  /** Builds a label and an area chart, unless there was no traffic. */
  #trafficRow(
    label: string,
    traffic: readonly TrafficPoint[],
    column: 1 | 2,
  ): readonly PageElement[] {
    const highest = Math.max(0, ...traffic.map((point) => point[column]));
    if (highest === 0 || traffic.length < 2) return [];
    const title = this.#elements.create("span", "label", label);
    title.append(this.#elements.create("small", "", `up to ${this.#texts.count(highest)}/s`));
    const svg = this.#elements.createSvg("svg", {
      viewBox: "0 0 1000 100",
      preserveAspectRatio: "none",
    });
    const points = traffic.map(
      (point) => `${this.#share(point[0]) * 1_000},${100 - (96 * point[column]) / highest}`,
    );
    const [start = 0, end = 0] = [traffic[0], traffic.at(-1)].map(
      (point) => this.#share(point?.[0] ?? 0) * 1_000,
    );
    svg.append(
      this.#elements.createSvg("polygon", {
        points: `${start},100 ${points.join(" ")} ${end},100`,
      }),
      this.#elements.createSvg("polyline", { points: points.join(" ") }),
    );
    const row = this.#elements.create("div", "traffic");
    row.append(svg);
    return [title, row];
  }

  #lane(name: string, leaderships: readonly Leadership[]): readonly PageElement[] {
    const lane = this.#elements.create("div", "lane");
    for (const each of leaderships) {
      if (each.name !== name) continue;
      const bar = this.#elements.create("span");
      const from = this.#share(each.fromMs);
      bar.style["left"] = `${100 * from}%`;
      bar.style["width"] = `${100 * (this.#share(each.throughMs ?? this.#throughMs) - from)}%`;
      lane.append(bar);
    }
    return [this.#elements.create("span", "label", this.#texts.capitalized(name)), lane];
  }

  /** Builds a time axis with ticks at round intervals. Labels with seconds need more room. */
  #axis(): PageElement {
    const spanMs = this.#throughMs - this.#fromMs;
    const stepMs =
      [20, 30, 60, 120, 300, 600, 900]
        .map((seconds) => seconds * 1_000)
        .find((ms) => spanMs / ms <= (ms < 60_000 ? 3 : 4)) ?? 1_200_000;
    const axis = this.#elements.create("div", "axis");
    const precision = stepMs < 60_000 ? "seconds" : "minutes";
    const { clockOffsetMs } = this.#texts;
    const first = Math.ceil((this.#fromMs + clockOffsetMs) / stepMs) * stepMs - clockOffsetMs;
    for (let at = first; at <= this.#throughMs; at += stepMs) {
      const tick = this.#elements.create("span", "", this.#texts.time(at, precision));
      const share = this.#share(at);
      if (share < 0.1 || share > 0.9) continue; // the label would overflow the chart
      tick.style["left"] = `${100 * share}%`;
      axis.append(tick);
    }
    return axis;
  }

  /** Returns the position of a time on the chart, from 0 to 1. */
  #share(ms: number): number {
    const share = (ms - this.#fromMs) / (this.#throughMs - this.#fromMs);
    return Math.min(1, Math.max(0, share));
  }
}
