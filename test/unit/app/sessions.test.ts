/** Batches from an earlier start of a node, and from a copy of its disk. */
import { expect, test } from "vitest";
import { PendingCalls } from "../../../src/app/calls/calls.ts";
import { defineMachine, table } from "../../../src/app/index.ts";
import { instantiate } from "../../../src/app/node/open.ts";
import type { DefinedMachine } from "../../../src/app/replica/defined-machine.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import { realTimers } from "../../../src/lib/platform/timers.ts";
import { encodeValue } from "../../../src/machine/encoding/values.ts";
import { entryCodec, type MachineEntry } from "../../../src/machine/entries.ts";
import { at } from "../../support/oracle/oracle-life.ts";

const counter = defineMachine({
  state: { rows: table<number, true>() },
  commands: { add: ({ rows }) => rows.set(rows.size, true) },
});

function createMachine() {
  const machine = instantiate({ counter }).machines["counter"] as DefinedMachine;
  const apply = (entry: MachineEntry) => machine.apply(entryCodec.encode(entry), at(epoch(1n)));
  apply({ type: "activate", from: 0, to: { version: 1, commands: ["add"] } });
  /** Returns the number of calls that have run. */
  const call = (boot: number, nonce: number, serial: number) => {
    const calls = [{ serial, command: "add", input: encodeValue("input", undefined) }];
    const batch = { session: { disk: "d", boot, nonce }, waitingFrom: serial, after: 0, calls };
    apply({ type: "calls", batch, timestamp: 1n });
    return machine.state.tables.get("rows")?.size;
  };
  return { machine, call };
}

test("a later start replaces the session, and only its results are kept", () => {
  const { machine, call } = createMachine();
  expect([call(1, 10, 1), call(2, 20, 1), call(1, 10, 2), call(2, 21, 2), call(2, 20, 2)]).toEqual([
    1, 2, 2, 2, 3,
  ]);
  expect([...(machine.state.sessions.get("d")?.results.keys() ?? [])]).toEqual([2]);
});

test.each([
  [3, []],
  [2, ["TSO_STORAGE"]],
  [1, ["TSO_STORAGE"]],
])("start %i of a disk whose start 2 has made calls stops with %j", (boot, expected) => {
  const { machine, call } = createMachine();
  call(2, 20, 1);
  const faults: string[] = [];
  const parts = {
    machine,
    timers: realTimers,
    send: () => true,
    isMember: () => true,
    toError: () => expect.unreachable(),
  };
  const session = { disk: "d", boot, nonce: 99 };
  new PendingCalls({ ...parts, session, onFault: ({ code }) => faults.push(code) }).collect();
  expect(faults).toEqual(expected);
});
