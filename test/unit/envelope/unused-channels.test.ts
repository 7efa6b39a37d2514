/**
 * A snapshot of a release that has one machine more. A release without it can read the snapshot as
 * long as that machine was not used, and never skips entries that it should have applied.
 */
import { describe, expect, test } from "vitest";
import { envelope } from "../../../src/envelope/envelope.ts";
import { frameCodec } from "../../../src/envelope/frame.ts";
import { encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { epoch } from "../../../src/lib/base/epoch.ts";
import type { Slot } from "../../../src/lib/base/ids.ts";
import type { AppliedAt, Draft, StateMachine } from "../../../src/log.ts";
import { ListMachine } from "../../support/paxos/node-world.ts";

const AT: AppliedAt = { slot: 1 as Slot, epoch: epoch(1n), earlier: [] };

/** A machine that can handle any part of a compound entry. */
class Joining extends ListMachine {
  check(): undefined {}

  draft(): Draft {
    const decided: Uint8Array[] = [];
    return {
      apply: (command) => ({ accepted: decided.push(command) > 0, result: new Uint8Array() }),
      commit: () => {
        for (const command of decided) this.apply(command);
      },
      abandon: () => undefined,
    };
  }
}

interface Release {
  readonly app: ListMachine;
  readonly all: StateMachine;
}

function older(): Release {
  const app = new Joining();
  return { app, all: envelope({ app }) };
}

function newer(): Release {
  const app = new Joining();
  return { app, all: envelope({ app, audit: new Joining() }) };
}

function entry(...channels: readonly string[]): Uint8Array {
  return frameCodec.encode(channels.map((channel) => ({ channel, command: encodeUtf8(channel) })));
}

async function restore(from: Release, to: Release): Promise<void> {
  const sink = to.all.stage();
  for await (const chunk of from.all.capture().chunks()) await sink.write(chunk);
  (await sink.finish()).install();
}

test("a snapshot is read without the machines that were not used", async () => {
  const from = newer();
  const to = older();
  await restore(from, to);
  expect(to.app.commands).toEqual([]);
  from.all.apply(entry("app"), AT);
  await restore(from, to);
  expect(to.app.commands).toEqual(["app"]);
});

describe("a snapshot is refused by a release that lacks a used machine", () => {
  const refusal =
    "it has the channel audit, but this release has only app: install the release that the other members run";

  test.each([
    ["alone", ["audit"]],
    ["last in a compound entry", ["app", "audit"]],
    ["before others in a compound entry", ["audit", "app"]],
  ])("the machine was used %s", async (_, channels) => {
    const from = newer();
    from.all.apply(entry(...channels), AT);
    await expect(restore(from, older())).rejects.toThrow(refusal);
  });

  test("the machine was used before the last snapshot", async () => {
    const from = newer();
    const restarted = newer();
    from.all.apply(entry("audit"), AT);
    await restore(from, restarted);
    restarted.all.apply(entry("app"), AT);
    await expect(restore(restarted, older())).rejects.toThrow(refusal);
  });
});
