/**
 * Runs a log node that serves an oracle, and prints its address on stdout. After a fatal error, it
 * prints the reason on stderr and exits with 1.
 */

import { createLogger } from "../../../../src/cli/io/logger.ts";
import { channel } from "../../../../src/envelope/channel.ts";
import { envelope } from "../../../../src/envelope/envelope.ts";
import { logDriver } from "../../../../src/oracle/drivers/log.ts";
import { OracleMachine } from "../../../../src/oracle/rules/machine.ts";
import { PaxosNode } from "../../../../src/paxos/node/node.ts";
import type { PaxosNodeOptions } from "../../../../src/paxos/node/options.ts";
import { openWal } from "../../../../src/paxos/storage/wal.ts";
import { grpcTransport } from "../../../../src/paxos/transport/grpc.ts";
import { OracleServer } from "../../../../src/server/index.ts";
import type { OracleServerOptions } from "../../../../src/server/shared/options.ts";

/** The first argument, as JSON. */
export interface OracleProcessOptions
  extends Pick<PaxosNodeOptions, "core">,
    Pick<OracleServerOptions, "windowAheadMs"> {
  readonly node: number;
  readonly peers: readonly { readonly id: number; readonly address: string }[];
  readonly directory: string;
}

async function run({
  node: id,
  peers,
  directory,
  core,
  windowAheadMs,
}: OracleProcessOptions): Promise<void> {
  const logger = createLogger("info");
  const machine = new OracleMachine();
  const storage = await openWal({ directory, node: id });
  const transport = grpcTransport({ listen: peers.find((peer) => peer.id === id)?.address ?? "" });
  const node = await PaxosNode.start({
    storage,
    transport,
    machine: envelope({ oracle: machine }),
    peers,
    core,
    logger,
  });
  const driver = logDriver({ log: channel(node, "oracle"), machine });
  const server = await OracleServer.start({
    driver,
    listen: "127.0.0.1:0",
    windowAheadMs,
    heartbeatMs: 0,
    logger,
  });
  process.stdout.write(`serving on ${server.address}\n`);
  await Promise.all([node.done, server.done]);
}

run(JSON.parse(process.argv[2] ?? "{}")).catch((fault: unknown) => {
  process.stderr.write(`${fault instanceof Error ? fault.message : fault}\n`, () =>
    process.exit(1),
  );
});
