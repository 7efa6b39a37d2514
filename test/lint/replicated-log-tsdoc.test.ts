/** Checks that the replicated log's TSDoc has its options, defaults and status fields. */
import { expect, test } from "vitest";
import { resolveCoreOptions } from "../../src/paxos/core/model/options.ts";
import { resolvePeerTransportOptions } from "../../src/paxos/transport/options.ts";
import { readFile } from "../support/manual.ts";
import { NodeWorld } from "../support/paxos/node-world.ts";

const UNITS: Readonly<Record<string, number>> = { KiB: 1024, MiB: 1024 * 1024 };

/** Returns the members of the declaration that begins with `opening`, with their comments. */
function readMembers(path: string, opening: string) {
  const body = readFile(path).split(`${opening} {`)[1]?.split("\n}")[0] ?? "";
  const members = [...body.matchAll(/^(?: {2}\/\*\*(.*?)\*\/\n)? {2}(?:readonly )?(\w+)\??:/gms)];
  expect(members, opening).not.toEqual([]);
  return members.map(([, comment = "", name = ""]) => ({ name, comment }));
}

function readDefaults(path: string): Readonly<Record<string, number>> {
  const members = readMembers(path, "const DEFAULTS =");
  return Object.fromEntries(members.map(({ name, comment }) => [name, parseDefault(comment)]));
}

function parseDefault(comment: string): number {
  const [, digits, unit = ""] = /@defaultValue (\d+)(?: (KiB|MiB))?\s*$/.exec(comment) ?? [];
  return Number(digits) * (UNITS[unit] ?? 1);
}

test("the TSDoc has every option of the core, with its default", () => {
  expect(readDefaults("src/paxos/core/model/options.ts")).toEqual(resolveCoreOptions());
});

test("the TSDoc has every option of the transport, with its default", () => {
  expect(readDefaults("src/paxos/transport/options.ts")).toEqual(resolvePeerTransportOptions());
});

test("the TSDoc has a default for every option of a channel", () => {
  const options = readMembers("src/envelope/channel.ts", "interface ChannelOptions");
  for (const { name, comment } of options) expect(parseDefault(comment), name).toBeGreaterThan(0);
});

test("the TSDoc describes every field of a status", async () => {
  const world = new NodeWorld(1);
  const { node } = await world.start(1, { init: true });
  const documented = readMembers("src/paxos/node/status.ts", "interface NodeStatus")
    .filter(({ comment }) => comment !== "")
    .map(({ name }) => name);
  expect(documented.toSorted()).toEqual(Object.keys(node.status()).toSorted());
  await world.end();
});
