/**
 * Node decodes arguments as UTF-8, and replaces every invalid byte with U+FFFD. Names in Latin-1
 * that differ in an accented letter therefore arrive as the same name, and two orders would get the
 * same number. Such names are not created. Those that are already stored stay usable.
 */
import { Status } from "../../grpc/core/status.ts";
import type { NamedLines } from "../data/granted-since.ts";
import { usageError } from "../io/exit-codes.ts";
import { listClaims } from "./claim-list.ts";
import { type ConnectionFlags, withClient } from "./connection.ts";
import { type LeaderCalls, withLeader } from "./leader-calls.ts";
import { NODE_METHODS } from "./node-caller.ts";

const GARBLED = "contains U+FFFD, which replaces bytes that are not UTF-8";

/**
 * Checks the arguments of a command that may create a sequence or a claim. Calls the server only if
 * one of them is garbled.
 * @throws CliError for wrong usage if that one is not stored yet.
 */
export async function checkNames(flags: ConnectionFlags, key: string, claim = ""): Promise<void> {
  if (!isGarbled(key) && !isGarbled(claim)) return;
  // Unlike `withLeader`, the client also finds a leader that is not among the endpoints.
  const endpoints = await withClient(flags, async (client) => {
    await client.getTs();
    return client.cachedLeader === undefined ? flags.endpoints : [client.cachedLeader.endpoint];
  });
  await withLeader({ ...flags, endpoints }, async (calls) => {
    if (isGarbled(key) && (await isNewKey(calls, key))) throw refusal("the new key", key);
    if (isGarbled(claim) && (await isNewClaim(calls, key, claim)))
      throw refusal("the new claim", claim);
  });
  warnIfGarbled("the key", key);
  warnIfGarbled("the claim", claim);
}

/** @throws CliError for wrong usage if the list has a garbled key that the server does not have. */
export async function checkListedKeys(calls: LeaderCalls, list: NamedLines): Promise<void> {
  for (const { line, key } of list.sequences)
    if (isGarbled(key) && (await isNewKey(calls, key)))
      throw refusal(`${list.name} line ${line}: the new key`, key);
}

/** @throws CliError for wrong usage if the list has a garbled key that is not among `stored`. */
export function refuseGarbledKeys(list: NamedLines, stored: ReadonlyMap<string, unknown>): void {
  const found = list.sequences.find(({ key }) => isGarbled(key) && !stored.has(key));
  if (found !== undefined) throw refusal(`${list.name} line ${found.line}: the new key`, found.key);
}

/** For a name that is used although it may stand for several others. */
export function warnIfGarbled(what: string, name: string): void {
  if (!isGarbled(name)) return;
  process.stderr.write(
    `warning: ${what} ${JSON.stringify(name)} ${GARBLED}: names that differ only in such bytes are the same name\n`,
  );
}

function isGarbled(name: string): boolean {
  return name.includes("\ufffd");
}

function refusal(what: string, name: string): Error {
  return usageError(
    `${what} ${JSON.stringify(name)} ${GARBLED}, so different names would become the same: convert it to UTF-8 at its source. Nothing was changed`,
  );
}

/** False for a server that cannot tell, such as Rust tsoracle: its keys must stay usable. */
async function isNewKey(calls: LeaderCalls, key: string): Promise<boolean> {
  const reply = await calls.call(NODE_METHODS.peekSeq, { key });
  return reply.type === "status" && reply.code === Status.NOT_FOUND;
}

async function isNewClaim(calls: LeaderCalls, key: string, claim: string): Promise<boolean> {
  // In the order of the list, all claims that begin with this prefix come directly after it.
  const prefix = [...claim].slice(0, -1).join("");
  for await (const page of listClaims(calls, { key, after: prefix }))
    for (const stored of page) {
      if (stored.claim === claim) return false;
      if (!stored.claim.startsWith(prefix)) return true;
    }
  return true;
}
