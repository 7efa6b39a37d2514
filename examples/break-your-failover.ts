/**
 * Tests how an application survives the loss of its leader. A ledger writes invoices with numbers
 * from an oracle on the same log, while the leader is killed at each failpoint in turn. All nodes
 * run in this process, in virtual time. See `docs/guides/testing.md`.
 *
 *     npx tsx examples/break-your-failover.ts
 */
import type { AppliedAt, StateMachine } from "tsoracle";
import { blockStarts, takeBlocks } from "tsoracle";
import { FAILPOINT_SITES, FailoverCluster, type FailpointName } from "tsoracle/testing";

const json = {
  to: (value: unknown): Uint8Array => Buffer.from(JSON.stringify(value)),
  from: (bytes: Uint8Array | undefined) => JSON.parse(Buffer.from(bytes ?? []).toString()),
};

/** Stores the number of each invoice by its ID. */
class Ledger implements StateMachine {
  invoices = new Map<string, number>();

  /** Refuses a retry of an invoice that is already written, and returns its original number. */
  check(command: Uint8Array): Uint8Array | undefined {
    const { id } = json.from(command);
    return this.invoices.has(id) ? json.to(this.invoices.get(id)) : undefined;
  }

  apply(command: Uint8Array, { earlier }: AppliedAt): Uint8Array {
    const { id, number = Number(blockStarts(earlier[0])[0]) } = json.from(command);
    if (!Number.isSafeInteger(number)) return json.to("an invoice needs a number");
    this.invoices.set(id, number);
    return json.to(number);
  }

  capture() {
    const frozen = json.to([...this.invoices]);
    return { chunks: () => [frozen], release: () => undefined };
  }

  stage() {
    let invoices: Ledger["invoices"] = new Map();
    const install = (): void => void Object.assign(this, { invoices });
    const write = (chunk: Uint8Array): void => {
      invoices = new Map(json.from(chunk));
    };
    return {
      write,
      finish: () => ({ install, discard: () => undefined }),
      discard: () => undefined,
    };
  }
}

/** Validates the ID before it is proposed, because a snapshot turns a missing key into `null`. */
function toCommand(id: unknown, number?: number): Uint8Array {
  if (typeof id !== "string") throw new TypeError("an invoice's ID must be a string");
  return json.to({ id, number });
}

type Shop = FailoverCluster<{ readonly ledger: Ledger }>;

/** Writes the invoice and takes its number in one entry of the log. */
async function writeTogether(shop: Shop, id: string): Promise<boolean> {
  const log = shop.node(await shop.serves()).channel("ledger");
  const outcome = await log.proposeTogether(
    [{ channel: "oracle", command: takeBlocks({ key: "invoices", count: 1 }) }],
    toCommand(id),
  );
  return outcome.type === "applied" || outcome.type === "refused"; // refused: already written
}

/**
 * Takes a number, then writes the invoice. This is deliberately wrong: after a timeout of 100 ms,
 * it requests a new number. Retrying with `error.claim` would return the number that the failed
 * request may have taken.
 */
async function writeApart(shop: Shop, id: string, client = shop.client()): Promise<boolean> {
  const { start } = await client.getSeq("invoices", 1, { deadlineMs: 100 });
  const log = shop.node(await shop.serves()).channel("ledger");
  return (await log.propose(toCommand(id, Number(start)))).type === "applied";
}

/**
 * Writes ten invoices, retrying each until it is written, while the leader is killed at `site`.
 * Returns the numbers without an invoice; `undefined` if the leader never reached `site`.
 */
async function missingNumbers(
  site: FailpointName,
  write: (shop: Shop, id: string) => Promise<boolean>,
): Promise<readonly number[] | undefined> {
  const shop: Shop = await FailoverCluster.start({ machines: () => ({ ledger: new Ledger() }) });
  try {
    shop.arm("leader", [{ site, action: "kill", nth: 2 }]);
    for (let invoice = 1; invoice <= 10; invoice++) {
      await shop.until(`invoice ${invoice} is written`, () =>
        write(shop, `invoice ${invoice}`).catch(() => false),
      );
    }
    await shop.heal();
    if (!shop.happened.has(site)) return undefined;
    const numbers = [...shop.node(await shop.serves()).machines.ledger.invoices.values()];
    return Array.from({ length: Math.max(...numbers) + 1 }, (_, number) => number).filter(
      (number) => !numbers.includes(number),
    );
  } finally {
    await shop.end();
  }
}

const sites = (Object.keys(FAILPOINT_SITES) as FailpointName[]).filter((site) =>
  /^(log|journal|server)\//.test(site),
);
for (const [name, write] of Object.entries({
  "in one entry": writeTogether,
  "one after the other": writeApart,
})) {
  const results: string[] = [];
  for (const site of sites) {
    const missing = await missingNumbers(site, write);
    if (missing !== undefined) {
      results.push(
        missing.length === 0 ? "" : `\n  ${site}: no invoice has number ${missing.join(", ")}`,
      );
    }
  }
  console.log(
    `number and invoice ${name}, killed at ${results.length} failpoints: ${results.join("") || "no number is lost"}`,
  );
}
