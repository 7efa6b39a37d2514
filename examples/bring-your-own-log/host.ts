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
import { decode, encode, Ledger, SEQUENCE } from "./ledger.ts";

export type Host = Awaited<ReturnType<typeof startHost>>;

export async function startHost(options: Omit<HostLogOptions, "machine">, ledger = new Ledger()) {
  const oracle = new OracleMachine();
  const log = await openHostLog({
    machine: envelope({ oracle, ledger }),
    hostChannel: "ledger",
    ...options,
  });
  const driver = logDriver({ log: channel(log, "oracle"), machine: oracle });
  const server = await OracleServer.start({
    driver,
    heartbeatMs: 0,
    logStatus: () => log.status(),
  });
  const invoices = channel(log, "ledger");
  const number = { channel: "oracle", command: takeBlocks({ key: SEQUENCE, count: 1 }) };
  return {
    log,
    ledger,
    oracle,
    server,
    /**
     * Returns the order's invoice number, or undefined if the caller must retry on the leader. With
     * `publishes`, the same entry puts the invoice into the outbox.
     */
    async issue(
      id: string,
      { publishes }: { publishes?: boolean } = {},
    ): Promise<number | undefined> {
      const command = encode({ type: "invoice", id, publishes });
      const outcome = await invoices.proposeTogether([number], command);
      const isRefused = outcome.type === "refused" && outcome.channel === "ledger";
      return outcome.type === "applied" || isRefused ? decode(outcome.result).invoice : undefined;
    },
    async close(): Promise<void> {
      await server.close();
      await driver.close();
      await log.close();
    },
  };
}
