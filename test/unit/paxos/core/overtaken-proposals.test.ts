import { expect, test } from "vitest";
import { encodeUtf8 } from "../../../../src/lib/base/encoding/bytes.ts";
import type { RequestNumber } from "../../../../src/paxos/core/model/effects.ts";
import { type ClusterNode, PaxosCluster } from "../../../support/paxos/paxos-cluster.ts";

const BACKLOG = 500;

const proposal = (id: number) =>
  ({ type: "propose", id: id as RequestNumber, payload: encodeUtf8(`${id}`) }) as const;

test("a decided proposal that a snapshot overtakes before it is applied has an unknown outcome (D4)", () => {
  const outcomes = new Map<number, object>();
  const cluster = new PaxosCluster({
    nodes: 3,
    observer: {
      turned: (_, { settled }) => {
        for (const { id, outcome } of settled) outcomes.set(id, outcome);
      },
    },
  });
  const [old, next, other] = cluster.nodes as [ClusterNode, ClusterNode, ClusterNode];
  const wait = (ticks = 20) => {
    for (let tick = 0; tick < ticks; tick++) cluster.settle();
  };
  wait(3);
  cluster.put(old, { type: "campaign" });
  wait();

  // The old leader applies only one entry in each turn, so most of these stay in its backlog.
  old.late = true;
  cluster.put(old, ...Array.from({ length: BACKLOG }, (_, index) => proposal(index + 1)));
  wait();
  expect(next.applied).toHaveLength(BACKLOG);
  for (const { id } of [next, other]) {
    cluster.cut(old.id, id);
    cluster.cut(id, old.id);
  }
  wait(60);
  for (const id of [BACKLOG + 1, BACKLOG + 2]) {
    for (const node of [next, other]) cluster.put(node, proposal(id));
    wait();
    for (const { turn } of [next, other]) turn?.wantSnapshot();
    wait();
  }
  expect(outcomes.has(BACKLOG)).toBe(false);

  cluster.heal();
  wait(60);
  expect(old.applied).toContain(`${BACKLOG}`);
  expect(outcomes.get(BACKLOG)).toEqual({ type: "unknown", reason: "snapshot" });
});
