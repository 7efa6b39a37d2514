import { expect, test } from "vitest";
import type { Leadership } from "../../../../src/server/monitoring/history.ts";
import { Chart } from "../../../../src/server/monitoring/page/chart.ts";
import { Elements, type PageDocument } from "../../../../src/server/monitoring/page/elements.ts";
import { Texts } from "../../../../src/server/monitoring/page/texts.ts";
import { START_MS } from "../../../support/readings.ts";

function leadership(node: number, fromMinute: number, throughMinute?: number): Leadership {
  return {
    name: `node ${node}`,
    epoch: String(fromMinute),
    sinceMs: undefined,
    fromMs: START_MS + fromMinute * 60_000,
    throughMs: throughMinute === undefined ? undefined : START_MS + throughMinute * 60_000,
  };
}

test("leader changes name each time without a known leader as this node's own view", () => {
  const chart = new Chart(new Elements({} as PageDocument), new Texts());
  const changes = chart.changes([
    leadership(1, 0, 5),
    leadership(2, 5, 10),
    leadership(2, 40, 41),
    leadership(3, 43),
  ]);
  expect(changes.map((change) => change.replace(/^\d\d:\d\d:\d\d /, ""))).toEqual([
    "node 3 took over from node 2; this node knew of no leader for 2 min",
    "node 2 was elected again; this node knew of no leader for 30 min",
    "node 2 took over from node 1",
  ]);
});
