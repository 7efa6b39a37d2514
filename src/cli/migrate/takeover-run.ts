/** Asks an old cluster for all that a new one must know to go on after it. */

import { randomUUID } from "node:crypto";
import { encodeUtf8 } from "../../base/encoding/bytes.ts";
import { EPOCH_ZERO, type Epoch, epochParts } from "../../base/epoch.ts";
import { OracleError } from "../../base/errors.ts";
import { EXIT, ExitError, usageError } from "../../base/exit-codes.ts";
import type { OracleClient } from "../../client/index.ts";
import { isoTime } from "../../format.ts";
import { physicalMsOf } from "../../oracle/rules/timestamp.ts";
import { unescaped } from "../../recovery/lists/lines.ts";
import { decodeText } from "../../recovery/lists/text-encoding.ts";
import { type Answers, type OldBound, Receipt } from "../../recovery/rust/takeover-receipt.ts";
import { inputName, readInput } from "../io/input-files.ts";
import { print } from "../io/print.ts";
import { Progress } from "../io/progress.ts";
import { type ConnectionFlags, withClient } from "../remote/connection.ts";

/** How often one sequence is asked for, if answers are lost. */
const ATTEMPTS = 3;
/** The usual lower limit of servers. */
const LEASE_TTL_MS = 5_000;
const NAMED_MAX = 10;
/** A run that was cut off is repeated soon: an older receipt may be that of a rehearsal. */
const AGE_MAX_MS = 3_600_000;
/** The most that a server of the original keeps. */
const KEYS_MAX = 10_000;
const KEY_BYTES_MAX = 128;
/** All keys of the greatest length, with every byte escaped. */
const FILE_MAX = 4 * 1024 * 1024;

export interface TakeoverFlags extends ConnectionFlags {
  readonly keys?: string;
  /** False for `--no-sequences`. */
  readonly sequences: boolean;
  readonly receipt: string;
  readonly callersAreStopped?: boolean;
}

export async function takeOver(flags: TakeoverFlags): Promise<void> {
  const keys = await keysOf(flags);
  if (flags.callersAreStopped !== true)
    throw usageError(
      "the old cluster must not serve anybody after the first question: stop all its callers for good, then add --callers-are-stopped. Nothing was asked",
    );
  const receipt = await Receipt.open(flags.receipt);
  const { answers } = receipt;
  try {
    checkSource(flags, answers);
    checkAge(flags, receipt);
    const missing = keys.filter((key) => !answers.next.has(key));
    if (missing.length > 0 || !answers.isComplete) {
      receipt.add({ from: flags.endpoints });
      await withClient(flags, (client) => ask(client, receipt, missing));
      await receipt.complete();
    }
    await report(flags, answers, { asked: missing.length, keys });
  } finally {
    await receipt.flush();
    await receipt.close();
  }
}

async function keysOf({ keys, sequences }: TakeoverFlags): Promise<readonly string[]> {
  if ((keys === undefined) === sequences)
    throw usageError(
      "give --keys FILE, with the keys of all sequences: any other begins at 0. If the old cluster has none, give --no-sequences",
    );
  return keys === undefined ? [] : readKeys(keys);
}

/** The answers of two clusters must never be mixed. */
function checkSource({ endpoints, receipt }: TakeoverFlags, answers: Answers): void {
  if (answers.from.size === 0 || endpoints.some((endpoint) => answers.from.has(endpoint))) return;
  throw usageError(
    `${receipt} has answers of ${[...answers.from].join(", ")}: give another --receipt for another cluster`,
  );
}

/** The numbers in a receipt are the last ones only while the old cluster serves nobody. */
function checkAge({ receipt: path }: TakeoverFlags, { writtenAtMs }: Receipt): void {
  if (writtenAtMs === undefined || Date.now() - writtenAtMs <= AGE_MAX_MS) return;
  throw usageError(
    `${path} has answers of ${isoTime(Math.floor(writtenAtMs))}, and the old cluster may have served callers since: give another --receipt, which skips one number of each sequence. Nothing was asked`,
  );
}

async function ask(client: OracleClient, receipt: Receipt, keys: readonly string[]): Promise<void> {
  const progress = new Progress("asking", "sequences");
  let done = 0;
  let latest = receipt.answers.bound?.epoch ?? EPOCH_ZERO;
  const seen = (epoch: Epoch): void => {
    if (epoch > latest) latest = epoch;
  };
  for (const key of keys) {
    const { start, epoch } = await numberOf(client, receipt, key);
    receipt.add({ sequence: key, next: `${start}` });
    seen(epoch);
    done += 1;
    progress.update(done, keys.length);
  }
  progress.end();
  await receipt.flush();
  const { highWater, epoch } = await boundOf(client);
  seen(epoch);
  receipt.add({ highWaterMs: `${highWater}`, epoch: `${latest}` });
}

/**
 * Takes one number, which nobody else gets then: the new sequence begins with it.
 * @throws ExitError if the cluster refuses, or answers are lost again and again
 */
async function numberOf(
  client: OracleClient,
  receipt: Receipt,
  key: string,
): Promise<{ readonly start: bigint; readonly epoch: Epoch }> {
  const name = JSON.stringify(key);
  for (let attempt = 1; ; attempt++) {
    receipt.add({ asked: key });
    await receipt.flush();
    try {
      return await client.getSeq(key, 1);
    } catch (error) {
      if (!(error instanceof OracleError)) throw error;
      if (error.outcome === "not-applied") {
        receipt.add({ refused: key });
        const isRefused = error.code === "TSO_LIMIT_REACHED" || error.code === "TSO_SERVER_ERROR";
        throw new ExitError(
          EXIT.notApplied,
          `sequence ${name}: ${error.message}. The receipt has the answers so far: run this again to go on${isRefused ? ". If the cluster has no such sequence, leave it out; if it has none at all, give --no-sequences" : ""}`,
        );
      }
      if (attempt === ATTEMPTS)
        throw new ExitError(
          EXIT.unknown,
          `sequence ${name}: ${error.message}. ${ATTEMPTS} answers were lost, so up to ${ATTEMPTS} of its numbers may be unused: run this again to go on`,
        );
    }
  }
}

/** No timestamp, and no bound of a lease, is above it. */
async function boundOf(client: OracleClient): Promise<OldBound> {
  const { first, epoch } = await client.getTsRange(1);
  const bounds = [physicalMsOf(first), (await client.getSafeFrontier()).physicalMs];
  // a new lease is above all that were granted, and those are above the timestamps
  const lease = await leaseOf(client, LEASE_TTL_MS);
  if (lease !== undefined) bounds.push(lease);
  return { highWater: Math.max(...bounds), epoch };
}

/** `undefined` if the cluster has never had leases. */
async function leaseOf(client: OracleClient, ttlMs: number): Promise<number | undefined> {
  try {
    return (await client.acquireLease(`takeover ${randomUUID()}`, { ttlMs })).upperBoundMs;
  } catch (error) {
    if (!(error instanceof OracleError)) throw error;
    if (/leases are not supported|lease format not yet activated/.test(error.detail))
      return undefined;
    const [, floor] = /outside server bounds \[(\d{1,12}),/.exec(error.detail) ?? [];
    if (floor === undefined || Number(floor) <= ttlMs) throw error;
    return leaseOf(client, Number(floor));
  }
}

async function report(
  flags: TakeoverFlags,
  { next, lost, bound }: Answers,
  { asked, keys }: { readonly asked: number; readonly keys: readonly string[] },
): Promise<void> {
  const { highWater = 0, epoch = EPOCH_ZERO } = bound ?? {};
  const unused = [...lost].map(([key, count]) => ({ key, count, next: next.get(key) }));
  const untouched = keys.filter((key) => next.get(key) === 0n);
  const { receipt } = flags;
  await print(
    flags,
    {
      receipt,
      sequences: next.size,
      asked,
      highWater,
      epoch: epochParts(epoch),
      unused,
      untouched,
    },
    [
      `${receipt} has the next values of ${next.size} sequences, ${asked} of them asked for by this run`,
      `timestamps go on after ${isoTime(highWater)}`,
      ...unused.map(
        ({ key, count, next: value }) =>
          `up to ${count} of the numbers of ${JSON.stringify(key)} below ${value} may be unused: the answer was lost`,
      ),
      ...(untouched.length === 0
        ? []
        : [`had granted nothing, so check their names: ${namesOf(untouched)}`]),
      "Next:",
      "1. stop the old cluster for good: whatever it grants from now on is granted twice",
      `2. tsoracle import ${receipt} --data-dir NEW-DIRECTORY`,
      "3. tsoracle serve file --state-dir NEW-DIRECTORY, or for a cluster: tsoracle serve paxos --move-from NEW-DIRECTORY ...",
    ],
  );
}

function namesOf(keys: readonly string[]): string {
  const named = keys.slice(0, NAMED_MAX).map((key) => JSON.stringify(key));
  return `${named.join(", ")}${keys.length > NAMED_MAX ? ` and ${keys.length - NAMED_MAX} others` : ""}`;
}

/**
 * Reads the keys to ask for, one a line.
 * @throws ExitError for wrong usage, with the line.
 */
async function readKeys(path: string): Promise<readonly string[]> {
  const name = inputName(path);
  const lineOf = new Map<string, number>();
  let line = 0;
  for (const text of decodeText(name, await readInput(path, FILE_MAX)).split(/\r\n|\n|\r/)) {
    line += 1;
    if (text.trim() === "") continue;
    const problem = (what: string) => usageError(`${name} line ${line}: ${what}`);
    if (text.includes("\t"))
      throw problem("it has a tab: give one key a line, and write \\t for a tab in a key");
    const key = unescaped(text, problem);
    if (encodeUtf8(key).length > KEY_BYTES_MAX)
      throw problem(`the key has more than ${KEY_BYTES_MAX} bytes`);
    const earlier = lineOf.get(key);
    if (earlier !== undefined)
      throw problem(`the key ${JSON.stringify(key)} stands in line ${earlier} already`);
    if (lineOf.size === KEYS_MAX)
      throw problem(`there are more than ${KEYS_MAX} keys, which is all that such a server has`);
    lineOf.set(key, line);
  }
  if (lineOf.size === 0) throw usageError(`${name} has no keys`);
  return [...lineOf.keys()];
}
