/**
 * Measures the latency of the oracle's callers while a tenant of the same log misbehaves. The three
 * nodes run in separate processes, and the tenant runs in the leader's. One caller requests durable
 * sequence numbers and another requests timestamps, each sequentially. Prints JSON lines with the
 * medians of the rounds.
 *
 *     npm run bench -- tenants --seconds 2 --rounds 5
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { OracleClient } from "tsoracle/client";
import { freePorts } from "../../examples/free-ports.ts";
import { median, percentiles } from "../support/figures.ts";
import { startChild } from "../support/served.ts";
import type { Misbehaviour } from "../support/tenant-node.ts";

const { values } = parseArgs({
  options: { seconds: { type: "string", default: "2" }, rounds: { type: "string", default: "5" } },
});
const ms = Number(values.seconds) * 1000;

const WAYS: Readonly<Record<string, Omit<Misbehaviour, "ms">>> = {
  calm: { open: 0, bytes: 0 },
  "a busy tenant": { open: 64, bytes: 100 },
  "small entries without end": { open: 50_000, bytes: 100 },
  "large entries without end": { open: 500, bytes: 256 * 1024 },
  "the same without a channel's bounds": { open: 500, bytes: 256 * 1024, unbounded: true },
  "oversize entries": { open: 100, bytes: 2 * 1024 * 1024 },
  "a snapshot that never ends": { open: 64, bytes: 100, stalls: true },
};

const directory = mkdtempSync(join(tmpdir(), "tsoracle-tenants-"));
const peers = (await freePorts(3)).map((port, index) => `${index + 1}=127.0.0.1:${port}`).join(",");
const nodes = await Promise.all(
  [1, 2, 3].map((id) =>
    startChild<{ readonly address: string; readonly leads: boolean }>({
      script: "tenant-node.ts",
      args: [String(id), peers, join(directory, String(id))],
    }),
  ),
);
const leader = nodes.find(({ first }) => first.leads);
if (leader === undefined) {
  throw new Error("leadership changed while the nodes started: run the benchmark again");
}
const client = OracleClient.connect(nodes.map(({ first }) => first.address));

interface Figures {
  readonly tenantPerSecond: number;
  readonly refused: number;
  readonly getSeqP50Ms: number;
  readonly getSeqP99Ms: number;
  readonly getTsP50Ms: number;
  readonly getTsP99Ms: number;
}

const rounds = new Map<string, Figures[]>();
for (let round = 1; round <= Number(values.rounds); round++) {
  for (const [name, way] of Object.entries(WAYS)) {
    const [{ applied }, numbers, timestamps] = await Promise.all([
      leader.ask<{ readonly applied: number }>({ ...way, ms }),
      calls(() => client.getSeq("orders")),
      calls(() => client.getTs()),
    ]);
    const figures: Figures = {
      tenantPerSecond: (applied * 1000) / ms,
      refused: numbers.refused + timestamps.refused,
      getSeqP50Ms: numbers.p50Us / 1000,
      getSeqP99Ms: numbers.p99Us / 1000,
      getTsP50Ms: timestamps.p50Us / 1000,
      getTsP99Ms: timestamps.p99Us / 1000,
    };
    rounds.set(name, [...(rounds.get(name) ?? []), figures]);
  }
}
for (const [tenant, figures] of rounds) {
  const of = (name: keyof Figures): number =>
    Math.round(median(figures.map((each) => each[name])) * 100) / 100;
  const names = [
    "tenantPerSecond",
    "refused",
    "getSeqP50Ms",
    "getSeqP99Ms",
    "getTsP50Ms",
    "getTsP99Ms",
  ] as const;
  console.log(
    JSON.stringify({ tenant, ...Object.fromEntries(names.map((name) => [name, of(name)])) }),
  );
}

await client.close();
for (const node of nodes) await node.close();
rmSync(directory, { recursive: true });

async function calls(
  call: () => Promise<unknown>,
): Promise<ReturnType<typeof percentiles> & { readonly refused: number }> {
  const found: number[] = [];
  let refused = 0;
  for (const endsAt = performance.now() + ms; performance.now() < endsAt;) {
    const began = performance.now();
    await call().catch(() => {
      refused += 1;
    });
    found.push((performance.now() - began) * 1000);
  }
  return { refused, ...percentiles(Float64Array.from(found)) };
}
