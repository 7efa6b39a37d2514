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
import { decode, encodeInvoice, Ledger, SEQUENCE } from "./ledger.ts";

export type Host = Awaited<ReturnType<typeof startHost>>;

interface HostOptions extends Omit<HostLogOptions, "machine"> {
  /** The address of the oracle's gRPC port, which is closed by default. */
  readonly listen?: string | undefined;
}

/** A recovery must have the same envelope and `hostChannel` as the hosts. */
export function createMachines(ledger = new Ledger()) {
  const oracle = new OracleMachine();
  return { oracle, machine: envelope({ oracle, ledger }), hostChannel: "ledger" };
}

export async function startHost({ listen, ...options }: HostOptions, ledger = new Ledger()) {
  const { oracle, machine, hostChannel } = createMachines(ledger);
  const log = await openHostLog({ machine, hostChannel, ...options });
  const driver = logDriver({ log: channel(log, "oracle"), machine: oracle });
  const server = await OracleServer.start({
    driver,
    listen,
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
      const command = encodeInvoice(id, publishes);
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
