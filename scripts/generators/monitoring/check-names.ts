/** Finds unknown series and labels in a query, for which Prometheus would return no data. */
import { status } from "@grpc/grpc-js";
import { METRICS, type Series } from "../../../src/server/monitoring/metrics/series.ts";
import { type Matcher, namesIn, type Selector } from "./promql.ts";

/** Labels that Prometheus or a typical scrape configuration adds. */
const TARGET_LABELS = ["job", "instance", "namespace", "cluster"];
/** The series in which Prometheus records whether a scrape succeeded. */
const UP = "up";

/** The labels whose values are known in advance. */
const VALUES: Readonly<Record<string, readonly string[]>> = {
  status: Object.keys(status),
  quantile: ["0.5", "0.99", "1"],
};

/** @returns an error message for each name that does not exist. */
export function unknownNames(query: string, legend = ""): readonly string[] {
  const { selectors, labels } = namesIn(query);
  const known = new Set([...TARGET_LABELS, ...selectors.flatMap((each) => labelsOf(each) ?? [])]);
  const shown = [...legend.matchAll(/\{\{(.*?)\}\}/g)].map(([, label = ""]) => label);
  return [
    ...selectors.flatMap(problemsOf),
    ...[...labels, ...shown]
      .filter((label) => !known.has(label))
      .map((label) => `no series of the query has the label ${label}`),
  ];
}

function problemsOf(selector: Selector): readonly string[] {
  const labels = labelsOf(selector);
  if (labels === undefined) return [`there is no series ${selector.series}`];
  return selector.matchers.flatMap(({ label, operator, value }) => {
    if (!labels.includes(label)) return [`${selector.series} has no label ${label}`];
    return valuesOf({ label, operator, value })
      .filter((each) => VALUES[label]?.includes(each) === false)
      .map((each) => `${label} is never ${each}`);
  });
}

function valuesOf({ operator, value }: Matcher): readonly string[] {
  return operator.includes("~") ? value.split("|") : [value];
}

/** Returns the labels of the selector's series, or `undefined` if it does not exist. */
function labelsOf({ series: name }: Selector): readonly string[] | undefined {
  if (name === UP) return TARGET_LABELS;
  const series = METRICS.find((each) => namesOf(each).includes(name));
  if (series === undefined) return undefined;
  const labels = [...TARGET_LABELS, ...(series.labels ?? [])];
  if (name.endsWith("_bucket")) return [...labels, "le"];
  return series.type === "summary" ? [...labels, "quantile"] : labels;
}

function namesOf({ name, type }: Series): readonly string[] {
  const totals = [`${name}_sum`, `${name}_count`];
  if (type === "histogram") return [`${name}_bucket`, ...totals];
  return type === "summary" ? [name, ...totals] : [name];
}
