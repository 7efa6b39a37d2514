/** Opens the port of --metrics-listen. */
import { messageOf } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import type { MonitoringPort } from "../../monitoring/port.ts";
import { CliError, exitCodeOf } from "../io/exit-codes.ts";
import { droppedLogLines } from "../io/standard-streams.ts";
import { METRICS_LISTEN_DEFAULT, type ServeFlags } from "./options.ts";

export type Monitoring = Pick<MonitoringPort, "watch" | "stopping" | "close">;

/**
 * Returns `undefined` where there are no metrics: with --no-metrics, or because the default address
 * is not available. A second server on a machine must start without a flag for this, and also where
 * a script names the default.
 * @throws CliError if another address is not available
 */
export async function openMonitoring(
  { metrics, metricsListen }: Pick<ServeFlags, "metrics" | "metricsListen">,
  logger: Logger,
): Promise<Monitoring | undefined> {
  if (!metrics) return undefined;
  const { MonitoringPort } = await import("../../monitoring/port.ts");
  try {
    const port = await MonitoringPort.listen({
      listen: metricsListen,
      logLinesDropped: droppedLogLines,
    });
    logger.info({ event: "metrics", address: port.address }, `metrics on http://${port.address}/`);
    return port;
  } catch (error) {
    if (metricsListen !== METRICS_LISTEN_DEFAULT)
      throw new CliError(exitCodeOf(error), `--metrics-listen: ${messageOf(error)}`);
    logger.warn(
      { event: "metrics-off", address: metricsListen, error: messageOf(error) },
      "there are no metrics, because the default port is not available; choose one with --metrics-listen, or turn them off with --no-metrics",
    );
    return undefined;
  }
}
