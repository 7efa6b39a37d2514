/** Renders the panels as a dashboard for Grafana 10 and later. */
import type { Panel, Query, Row } from "./panels/panel.ts";
import { ROWS } from "./panels.ts";
import { narrow } from "./promql.ts";

const COLUMNS = 24;
const HEIGHTS = { number: 4, lines: 7, states: 5, table: 7 } as const;
const TYPES = {
  number: "stat",
  lines: "timeseries",
  states: "state-timeline",
  table: "table",
} as const;
/** The data source is a dashboard variable, so the dashboard works with any Prometheus. */
const DATA_SOURCE = { type: "prometheus", uid: "$datasource" };
/** The labels that identify a cluster, as in the alerts. A missing label matches an empty value. */
const JOB = 'job=~"$job"';
const SITE = `${JOB},cluster=~"$cluster"`;
const CLUSTER = `${SITE},namespace=~"$namespace"`;
/** Matchers for the selected cluster and nodes. */
export const CHOSEN = `${CLUSTER},instance=~"$instance"`;

export function dashboard(): string {
  const document = {
    title: "tsoracle",
    uid: "tsoracle",
    description: "Health, load and latency of a tsoracle cluster or single server.",
    tags: ["tsoracle"],
    schemaVersion: 38, // Grafana 10.0. Later versions migrate the dashboard on import.
    version: 1,
    editable: true,
    graphTooltip: 1, // Shares the crosshair between panels.
    refresh: "30s",
    time: { from: "now-3h", to: "now" },
    timezone: "browser",
    templating: {
      list: [
        {
          name: "datasource",
          label: "Data source",
          type: "datasource",
          query: "prometheus",
          refresh: 1,
        },
        variable("job", "Job", "label_values(tsoracle_build_info, job)"),
        variable("cluster", "Cluster", `label_values(tsoracle_build_info{${JOB}}, cluster)`),
        variable("namespace", "Namespace", `label_values(tsoracle_build_info{${SITE}}, namespace)`),
        {
          ...variable(
            "instance",
            "Node",
            `label_values(tsoracle_build_info{${CLUSTER}}, instance)`,
          ),
          multi: true,
          includeAll: true,
          allValue: ".*",
          current: { selected: true, text: ["All"], value: ["$__all"] },
        },
      ],
    },
    annotations: { list: [leaderChanges()] },
    panels: withPositions(ROWS),
  };
  return `${JSON.stringify(document, undefined, 2)}\n`;
}

function variable(name: string, label: string, query: string): object {
  return {
    name,
    label,
    type: "query",
    datasource: DATA_SOURCE,
    definition: query,
    query: { query, refId: name },
    refresh: 2, // Reloads when the time range changes, because the set of nodes can change.
    sort: 1,
  };
}

/** Marks each leader change with a vertical line in every panel. */
function leaderChanges(): object {
  return {
    name: "Leader changes",
    datasource: DATA_SOURCE,
    enable: true,
    iconColor: "orange",
    target: {
      expr: narrow("max(changes((tsoracle_epoch > 0)[2m:])) > 0", CHOSEN),
      refId: "LeaderChanges",
      interval: "1m",
    },
  };
}

function withPositions(rows: readonly Row[]): readonly object[] {
  let id = 0;
  let y = 0;
  const nextId = (): number => {
    id += 1;
    return id;
  };
  return rows.flatMap((row) => {
    const head = {
      id: nextId(),
      type: "row",
      title: row.title,
      collapsed: false,
      gridPos: { x: 0, y, w: COLUMNS, h: 1 },
      panels: [],
    };
    y += 1;
    let x = 0;
    let height = 0;
    const panels = row.panels.map((panel) => {
      if (x + panel.width > COLUMNS) {
        x = 0;
        y += height;
        height = 0;
      }
      const h = HEIGHTS[panel.type];
      const gridPos = { x, y, w: panel.width, h };
      x += panel.width;
      height = Math.max(height, h);
      return { id: nextId(), gridPos, ...panelOf(panel) };
    });
    y += height;
    return [head, ...panels];
  });
}

function panelOf(panel: Panel): object {
  const { title, description, type, queries, unit = "short", max, without } = panel;
  return {
    type: TYPES[type],
    title,
    description,
    datasource: DATA_SOURCE,
    targets: queries.map((query, index) => target(query, index, type === "table")),
    fieldConfig: {
      defaults: {
        unit,
        min: 0,
        ...(max === undefined ? {} : { max }),
        ...(without === undefined ? {} : { noValue: without }),
        ...colors(panel),
        ...(type === "lines" ? { custom: lineStyle(panel) } : {}),
        ...(type === "states" ? { custom: { fillOpacity: 70, lineWidth: 0 } } : {}),
      },
      overrides: [],
    },
    options: OPTIONS[type],
    ...(type === "table" ? { transformations: [WITHOUT_TIME_AND_COUNT] } : {}),
  };
}

function target({ query, legend }: Query, index: number, isTable: boolean): object {
  return {
    refId: String.fromCharCode("A".charCodeAt(0) + index),
    datasource: DATA_SOURCE,
    editorMode: "code",
    expr: narrow(query, CHOSEN),
    legendFormat: legend ?? "__auto",
    ...(isTable ? { format: "table", instant: true, range: false } : { range: true }),
  };
}

function colors({ type, steps, states }: Panel): object {
  const thresholds = {
    mode: "absolute",
    steps: (steps ?? [[0, "green"]]).map(([value, color], index) => ({
      value: index === 0 ? null : value, // The first step has no lower bound.
      color,
    })),
  };
  if (states !== undefined) {
    return {
      color: { mode: "thresholds" },
      thresholds,
      mappings: [
        {
          type: "value",
          options: Object.fromEntries(
            states.map(({ value, text, color }, index) => [value, { text, color, index }]),
          ),
        },
      ],
    };
  }
  return {
    color: { mode: type === "number" ? "thresholds" : "palette-classic" },
    thresholds,
    mappings: [],
  };
}

/** A limit is drawn as a dashed line. */
function lineStyle({ steps }: Panel): object {
  return {
    drawStyle: "line",
    lineWidth: 1,
    fillOpacity: 10,
    showPoints: "never",
    spanNulls: false,
    thresholdsStyle: { mode: steps === undefined ? "off" : "dashed" },
  };
}

const OPTIONS = {
  number: {
    reduceOptions: { calcs: ["lastNotNull"], fields: "", values: false },
    colorMode: "value",
    graphMode: "none",
    justifyMode: "center",
    textMode: "value",
    wideLayout: true,
    showPercentChange: false,
    percentChangeColorMode: "standard",
    orientation: "auto",
  },
  lines: {
    legend: { displayMode: "list", placement: "bottom", showLegend: true, calcs: [] },
    tooltip: { mode: "multi", sort: "desc" },
  },
  states: {
    mergeValues: true,
    showValue: "never",
    alignValue: "left",
    rowHeight: 0.8,
    legend: { displayMode: "list", placement: "bottom", showLegend: true, calcs: [] },
    tooltip: { mode: "single", sort: "none" },
  },
  table: { frameIndex: 0, showHeader: true, cellHeight: "sm" },
} as const;

const WITHOUT_TIME_AND_COUNT = {
  id: "organize",
  options: { excludeByName: { Time: true, Value: true }, indexByName: {}, renameByName: {} },
};
