import type { Status } from "../status.ts";
import type { Chart } from "./chart.ts";
import type { Elements, PageDocument } from "./elements.ts";
import type { Texts } from "./texts.ts";

type Figure = readonly [label: string, value: string, unit: string, more: string];

/**
 * Renders a node's status, or a notice that it is not responding. The class's source is inlined in
 * the page, so it may import only types.
 */
export class View {
  readonly #document: PageDocument;
  readonly #elements: Elements;
  readonly #texts: Texts;
  readonly #chart: Chart;
  #hasStatus = false;

  constructor(document: PageDocument, elements: Elements, texts: Texts, chart: Chart) {
    this.#document = document;
    this.#elements = elements;
    this.#texts = texts;
    this.#chart = chart;
  }

  show(status: Status): void {
    const { node, health, leader, warnings, nowMs } = status;
    const summary = this.#texts.sentence(status.summary);
    this.#hasStatus = true;
    this.#document.body.setAttribute("data-health", health);
    this.#document.title = `${health === "ok" ? "" : "(!) "}${this.#texts.capitalized(status.summary)} - tsoracle`;
    this.#elements.setText("name", node === undefined ? "" : `node ${node}`);
    this.#elements.setText("updated", `Updated ${this.#texts.time(nowMs)}`);
    this.#elements.setText("summary", summary);
    this.#elements.setText("about", this.#about(status));
    this.#showWarnings(status);
    this.#showFigures(status);
    this.#showNodes(status);
    this.#showMachines(status);
    this.#showCommands(status);
    this.#showStore(status);
    this.#showHour(status);
    this.#showDetails(status);

    // Screen readers announce this element, so it omits numbers that change constantly.
    const matters = warnings.filter(({ severity }) => severity !== "note");
    const news = matters.map(({ problem }) => this.#texts.sentence(problem)).join(" ");
    this.#elements.fill("said", [health, leader?.name, matters.length], () => [
      matters.some(({ problem }) => problem === status.summary) ? news : `${summary} ${news}`,
    ]);
  }

  showStarting(): void {
    this.#document.body.setAttribute("data-health", "waiting");
    this.#document.title = "Starting - tsoracle";
    this.#elements.setText("summary", "This node is starting.");
    this.#elements.setText("about", "It is loading its data, which can take minutes.");
    this.#elements.setText("said", "This node is starting.");
  }

  /** @param sinceMs The time of the last response. Both times are by the browser's clock. */
  showNoAnswer(sinceMs: number, nowMs: number): void {
    const since = this.#texts.time(sinceMs - this.#texts.clockOffsetMs);
    const older = this.#hasStatus ? " The data below is out of date." : "";
    this.#document.body.setAttribute("data-health", "lost");
    this.#document.title = "(!) No response - tsoracle";
    this.#elements.setText("updated", `Last response ${since}`);
    this.#elements.setText("summary", "This node is not responding.");
    this.#elements.setText(
      "about",
      `There has been no response since ${since}, for ${this.#texts.elapsed(nowMs - sinceMs)}.${older} The page keeps retrying.`,
    );
    this.#elements.setText("said", `This node has not responded since ${since}.`);
  }

  #about(status: Status): string {
    const { serving, leader, leaderships, nodes } = status;
    const outage = status.warnings.find(({ problem }) => problem === status.summary);
    if (outage !== undefined) return outage.advice;
    const last = leaderships.at(-1);
    if (leader === undefined || last === undefined) return "";
    const epoch = leader.epoch === undefined ? "" : ` Its epoch is ${leader.epoch}.`;
    const { sinceMs } = last;
    const verb = nodes.length === 0 ? "served" : "led";
    const since = sinceMs === undefined ? "" : `It has ${verb} since ${this.#texts.time(sinceMs)}.`;
    if (serving && nodes.length === 0) return `${since}${epoch}`;
    const reach = leader.endpoint === undefined ? "" : ` Clients reach it at ${leader.endpoint}.`;
    const there = serving ? "" : " Its own status page has the rates and the lag of each node.";
    const check =
      nodes.length < 3 ? "" : " Before you stop a node, run tsoracle status with all endpoints.";
    return `${since}${epoch}${reach}${there}${check}`.trim();
  }

  /** Shows the warnings, except the one that is already the summary. */
  #showWarnings({ warnings: all, summary }: Status): void {
    const warnings = all.filter(({ problem }) => problem !== summary);
    this.#elements.show("attention", warnings.length > 0);
    this.#elements.fill("warnings", warnings, () =>
      warnings.map(({ severity, problem, advice }) => {
        const item = this.#elements.create("li", severity);
        item.append(
          this.#elements.create("span", "kind", severity),
          this.#elements.create("strong", "", this.#texts.sentence(problem)),
          this.#elements.create("p", "", advice),
        );
        return item;
      }),
    );
  }

  #showFigures({ rates, serving, latencies }: Status): void {
    const perSecond = (label: string, value: number): Figure => [
      label,
      this.#texts.count(value),
      "/s",
      "",
    ];
    const figures: Figure[] =
      rates === undefined || !serving
        ? []
        : [perSecond("Timestamps", rates.timestamps), perSecond("Sequence numbers", rates.numbers)];
    for (const [label, latency] of [
      ["Flush to disk", latencies.flush],
      ["Commit", latencies.commit],
    ] as const) {
      if (latency !== undefined) {
        figures.push([
          label,
          this.#texts.ms(latency.median),
          "ms",
          `99 % within ${this.#texts.ms(latency.p99)} ms`,
        ]);
      }
    }
    this.#elements.show("now", figures.length > 0);
    this.#elements.fill("figures", figures, () =>
      figures.map(([label, value, unit, more]) => {
        const figure = this.#elements.create("div");
        const number = this.#elements.create("dd", "", value);
        number.append(" ", this.#elements.create("span", "unit", unit));
        figure.append(this.#elements.create("dt", "", label), number);
        if (more !== "") figure.append(this.#elements.create("dd", "more", more));
        return figure;
      }),
    );
  }

  #showNodes({ nodes }: Status): void {
    this.#elements.show("nodes", nodes.length > 0);
    this.#elements.fill("members", nodes, () =>
      nodes.map(({ node, role, isThisNode, address, state, isFine, lag }) => {
        const row = this.#elements.create("tr");
        const name = this.#elements.create("th", "", `Node ${node}`);
        name.setAttribute("scope", "row");
        if (isThisNode) name.append(" ", this.#elements.create("span", "here", "this node"));
        name.append(" ", this.#elements.create("small", "", address));
        const health = this.#elements.create("td", isFine ? "fine" : "off", state);
        if (isFine && lag !== undefined) {
          health.append(
            " ",
            this.#elements.create("small", "", `${this.#texts.count(lag)} behind`),
          );
        }
        row.append(
          name,
          this.#elements.create("td", role === "leader" ? "leads" : "", role),
          health,
        );
        return row;
      }),
    );
  }

  #showMachines({ machines = [] }: Status): void {
    this.#elements.show("machines", machines.length > 0);
    this.#elements.fill("machine-rows", machines, () =>
      machines.map(({ name, versions, tables, state, isFine }) => {
        const row = this.#elements.create("tr");
        const heading = this.#elements.create("th", "", name);
        heading.setAttribute("scope", "row");
        heading.append(" ", this.#elements.create("small", "", versions));
        const counts = this.#elements.create("td");
        counts.append(...tables.map((table) => this.#elements.create("div", "", table)));
        let mark = "";
        if (isFine !== undefined) mark = isFine ? "fine" : "off";
        row.append(heading, counts, this.#elements.create("td", mark, state));
        return row;
      }),
    );
  }

  #showCommands({ commands = [] }: Status): void {
    this.#elements.show("commands", commands.length > 0);
    this.#elements.fill("command-rows", commands, () =>
      commands.map(({ name, rate, failures, latency }) => {
        const heading = this.#elements.create("th", "", name);
        heading.setAttribute("scope", "row");
        const calls = rate < 10 ? rate.toFixed(2) : this.#texts.count(rate);
        heading.append(" ", this.#elements.create("small", "", `${calls} calls/s`));
        const duration = this.#elements.create("td");
        if (latency !== undefined) {
          duration.append(
            `${this.#texts.ms(latency.median)} ms `,
            this.#elements.create("small", "", `99 % within ${this.#texts.ms(latency.p99)} ms`),
          );
        }
        const failed = this.#elements.create("td", "", failures.length === 0 ? "none" : "");
        for (const { code, count } of failures) {
          failed.append(this.#elements.create("div", "", `${code}: ${this.#texts.count(count)}`));
        }
        const row = this.#elements.create("tr");
        row.append(heading, duration, failed);
        return row;
      }),
    );
  }

  #showStore({ store }: Status): void {
    this.#elements.show("store", store !== undefined);
    if (store === undefined) return;
    this.#elements.setText("store-title", `Members of ${store.kind}`);
    this.#elements.fill("store-members", store.members, () =>
      store.members.map(({ endpoint, leads, state, isFine }) => {
        const row = this.#elements.create("tr");
        const name = this.#elements.create("th", "", endpoint);
        name.setAttribute("scope", "row");
        row.append(
          name,
          this.#elements.create("td", leads ? "leads" : "", leads ? "leader" : ""),
          this.#elements.create("td", isFine ? "fine" : "off", state),
        );
        return row;
      }),
    );
  }

  #showHour(status: Status): void {
    const { leaderships, nowMs, startedAtMs } = status;
    const isFullHour = nowMs - startedAtMs >= 3_600_000;
    const rows = this.#chart.rows(status);
    const changes = this.#chart.changes(leaderships);
    const shown = changes.slice(0, 10);
    const latest = changes.length > shown.length ? `; the latest ${shown.length}` : "";
    this.#elements.show("hour", rows.length > 0);
    this.#elements.setText(
      "hour-title",
      isFullHour
        ? "The last hour"
        : `Since the start at ${this.#texts.time(startedAtMs, "minutes")}`,
    );
    this.#elements.fill("chart", nowMs, () => rows);
    this.#elements.setText(
      "changes-title",
      changes.length === 0
        ? `No leader change ${isFullHour ? "in this hour" : `since ${this.#texts.time(startedAtMs)}`}.`
        : `${changes.length} leader ${changes.length === 1 ? "change" : "changes"}${latest}:`,
    );
    this.#elements.fill("changes", shown, () =>
      shown.map((change) => this.#elements.create("li", "", change)),
    );
  }

  #showDetails({ version, startedAtMs, nowMs, serving, details }: Status): void {
    const count = (value: number): string => this.#texts.count(value);
    const bytes = (value: number | undefined): string | undefined =>
      value === undefined ? undefined : this.#texts.bytes(value);
    const of = (value: number, most: number | undefined): string =>
      most === undefined ? count(value) : `${count(value)} of ${count(most)}`;
    const { freeBytes, residentBytes, openDescriptors, maxDescriptors, certificate, memory } =
      details;
    const rows: readonly (readonly [label: string, value: string | undefined])[] = [
      ["Version", version],
      ["Running for", this.#texts.elapsed(nowMs - startedAtMs)],
      ["Connections", count(details.connections)],
      ["Waiting requests", serving ? count(details.pending) : undefined],
      ["Sequences", of(details.sequences, details.maxSequences)],
      ["Leases", count(details.leases)],
      ["Free disk", bytes(freeBytes)],
      ["Memory", bytes(residentBytes)],
      ["State memory", memory && `${bytes(memory.stateBytes)} of ${bytes(memory.maxStateBytes)}`],
      ["Archive", details.archive?.state],
      ["Archive restores", details.archive?.restores],
      [
        "Open files",
        openDescriptors === undefined ? undefined : of(openDescriptors, maxDescriptors),
      ],
      [
        "First certificate expiry",
        certificate &&
          `${new Date(certificate.expiresAtMs).toISOString().slice(0, 10)} (${certificate.use})`,
      ],
    ];
    this.#elements.fill("details", rows, () =>
      rows.flatMap(([label, value]) => {
        if (value === undefined) return [];
        const row = this.#elements.create("div");
        row.append(this.#elements.create("dt", "", label), this.#elements.create("dd", "", value));
        return [row];
      }),
    );
  }
}
