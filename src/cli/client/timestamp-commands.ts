/** The commands that get and decode timestamps. */

import { type Command, Option } from "commander";
import { EPOCH_ZERO, type Epoch } from "../../lib/base/epoch.ts";
import { DATE_MS_MAX } from "../../lib/platform/format.ts";
import {
  GRANT_COUNT_MAX,
  logicalOf,
  physicalMsOf,
  timestamp,
} from "../../oracle/rules/timestamp.ts";
import { print } from "../io/print.ts";
import { generateValues, parseU64, parseWhole } from "../options/values.ts";
import { addConnectionOptions, type ConnectionFlags, withClient } from "../remote/connection.ts";

export function addTimestamps(program: Command): void {
  addConnectionOptions(program.command("ts"))
    .description("get timestamps, each higher than all timestamps issued before")
    .addOption(
      new Option("-n, --count <n>", "number of timestamps")
        .argParser(parseWhole(1, 10_000_000))
        .default(1),
    )
    .action(async (flags: ConnectionFlags & { readonly count: number }) => {
      await withClient(flags, async (client) => {
        const timestamps: bigint[] = [];
        let epoch: Epoch = EPOCH_ZERO;
        while (timestamps.length < flags.count) {
          const range = await client.getTsRange(
            Math.min(flags.count - timestamps.length, GRANT_COUNT_MAX),
          );
          for (const value of generateValues(range.first, range.count)) timestamps.push(value);
          epoch = range.epoch;
        }
        await print(flags, { timestamps, epoch }, timestamps);
      });
    });
}

export function addDecode(program: Command): void {
  program
    .command("decode")
    .description("show the physical time and logical counter of a timestamp; works offline")
    .argument("<timestamp>", "timestamp as a decimal number", parseU64)
    .option("--json", "print JSON; 64-bit numbers are strings")
    .action(async (value: bigint, flags: { readonly json?: boolean }) => {
      const parts = timestamp(value);
      const physicalMs = physicalMsOf(parts);
      const time = physicalMs <= DATE_MS_MAX ? new Date(physicalMs).toISOString() : undefined;
      await print(flags, { timestamp: value, physicalMs, logical: logicalOf(parts), time }, [
        `physical ms  ${physicalMs}`,
        `time         ${time ?? "out of range for a date"}`,
        `logical      ${logicalOf(parts)}`,
      ]);
    });
}
