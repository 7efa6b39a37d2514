/** Opens what a serving process needs besides its data: the log, credentials and monitoring. */

import { messageOf } from "../../lib/base/errors.ts";
import { ExitError } from "../../lib/base/exit-codes.ts";
import type { Logger } from "../../lib/base/logger.ts";
import { checkClientPorts } from "../../lib/net/port-protection.ts";
import { reloadCertificates } from "../../lib/net/renewal.ts";
import type { ReloadableTls } from "../../lib/net/tls-files.ts";
import type { MonitoringPort } from "../../server/monitoring/port.ts";
import type { OracleServer, TlsOptions } from "../../server/server.ts";
import { exitCodeOf } from "../io/exit-codes.ts";
import { createLogger } from "../io/logger.ts";
import { exitWhenFinished, onReloadSignal } from "../io/signals.ts";
import { droppedLogLines } from "../io/standard-streams.ts";
import { readTls } from "../options/tls.ts";
import { type WatchedAccess, watchAccessFile } from "./access-file.ts";
import { enableFailpoints } from "./failpoints.ts";
import { METRICS_LISTEN_DEFAULT, type ServeFlags } from "./options.ts";

/** The resources that a process opens from its flags, before it opens its data. */
export interface Setup {
  readonly flags: ServeFlags;
  readonly tls: ReloadableTls<TlsOptions> | undefined;
  readonly access: WatchedAccess | undefined;
  readonly monitoring: Monitoring | undefined;
  readonly logger: Logger;
}

/**
 * Opens the log, the credentials and the monitoring port for the duration of `run`.
 * @throws OracleError TSO_INVALID_OPTION, without calling `run`, if a port would be open to anyone
 */
export async function withSetup(
  flags: ServeFlags,
  run: (setup: Setup) => Promise<void>,
): Promise<void> {
  exitWhenFinished();
  const logger = createLogger(flags.log.level, flags.log.ignored);
  onReloadSignal(() => void reloadCertificates(logger));
  const tls = await readTls(flags);
  checkClientPorts({ ...flags, tls: tls?.tls }, "command");
  const access =
    flags.access === undefined ? undefined : await watchAccessFile(flags.access, logger);
  const monitoring = await openMonitoring(flags, logger);
  try {
    const disarm = await enableFailpoints(flags, logger);
    try {
      await run({ flags, tls, access, monitoring, logger });
    } finally {
      disarm();
    }
  } finally {
    access?.stop();
    monitoring?.close();
  }
}

/**
 * Gives `server` the monitoring port, and renewed access rules and certificates. Returns a function
 * that stops the renewal of the certificates.
 */
export function attachServer(
  server: OracleServer,
  { tls, access, monitoring, logger }: Setup,
): (() => void) | undefined {
  access?.applyTo(server);
  monitoring?.watch(server);
  const { httpAddress } = server;
  if (httpAddress !== undefined) {
    logger.info(
      { event: "http", address: httpAddress },
      `HTTP API on ${tls === undefined ? "http" : "https"}://${httpAddress}/`,
    );
  }
  return tls?.reloadOnChange(server, logger);
}

type Monitoring = Pick<
  MonitoringPort,
  "watch" | "setObstacle" | "setStarting" | "stopping" | "close"
>;

/**
 * Returns `undefined` with --no-metrics, or if the default address is unavailable. A second server
 * on the same machine must be able to start without extra flags, even if a script passes the
 * default address explicitly.
 * @throws ExitError if a non-default address is unavailable
 */
async function openMonitoring(
  { metrics, metricsListen }: Pick<ServeFlags, "metrics" | "metricsListen">,
  logger: Logger,
): Promise<Monitoring | undefined> {
  if (!metrics) return undefined;
  const { MonitoringPort } = await import("../../server/monitoring/port.ts");
  try {
    const port = await MonitoringPort.listen({
      listen: metricsListen,
      logLinesDropped: droppedLogLines,
    });
    logger.info({ event: "metrics", address: port.address }, `metrics on http://${port.address}/`);
    return port;
  } catch (error) {
    if (metricsListen !== METRICS_LISTEN_DEFAULT) {
      throw new ExitError(exitCodeOf(error), `--metrics-listen: ${messageOf(error)}`);
    }
    logger.warn(
      { event: "metrics-off", address: metricsListen, error: messageOf(error) },
      "metrics are disabled because the default port is unavailable; choose another with --metrics-listen, or pass --no-metrics",
    );
    return undefined;
  }
}
