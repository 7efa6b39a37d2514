/** One instance of the application: the ledger and the oracle, in an envelope on the shared log. */
import {
  channel,
  envelope,
  type HostLogOptions,
  logDriver,
  OracleMachine,
  openHostLog,
  takeBlocks,
} from "tsoracle";
import { OracleServer } from "tsoracle/server";
import { decode, encode, Ledger } from "./ledger.ts";

export type Host = Awaited<ReturnType<typeof startHost>>;

export async function startHost(options: Omit<HostLogOptions, "machine">, ledger = new Ledger()) {
  const oracle = new OracleMachine();
  const log = await openHostLog({
    machine: envelope({ oracle, ledger }),
    hostChannel: "ledger",
    ...options,
  });
  const driver = logDriver({ log: channel(log, "oracle"), machine: oracle });
  const server = await OracleServer.start({ driver, heartbeatMs: 0 });
  const invoices = channel(log, "ledger");
  const number = { channel: "oracle", command: takeBlocks({ key: "invoices", count: 1 }) };
  return {
    log,
    ledger,
    oracle,
    server,
    /** Returns the order's invoice number, or undefined if the caller must retry on the leader. */
    async issue(id: string): Promise<number | undefined> {
      const outcome = await invoices.proposeTogether([number], encode({ type: "invoice", id }));
      const isRepeated = outcome.type === "refused" && outcome.channel === "ledger";
      return outcome.type === "applied" || isRepeated ? decode(outcome.result).invoice : undefined;
    },
    async close(): Promise<void> {
      await server.close();
      await driver.close();
      await log.close();
    },
  };
}
