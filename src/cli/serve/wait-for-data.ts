/** Makes a server in a container without data exit or wait, as `--empty-container` selects. */
import { setTimeout as delay } from "node:timers/promises";
import { OracleError } from "../../lib/base/errors.ts";
import { type ExitError, usageError } from "../../lib/base/exit-codes.ts";
import { NoData } from "../../lib/base/first-start.ts";
import { listIfExists } from "../../lib/disk/disk.ts";
import { nodeDisk } from "../../lib/disk/node-disk.ts";
import { exitIfSignalled } from "../io/signals.ts";
import type { Setup } from "./setup.ts";

const RETRY_MS = 1_000;

/**
 * Returns what `open` returns. With `wait`, a location without data is opened again until it has
 * some, because `kubectl exec` needs a running container. A stop signal ends the process meanwhile.
 * @param directory The data directory, or `undefined` for a store.
 */
export async function openOrWait<Opened>(
  setup: Setup,
  directory: string | undefined,
  open: () => Promise<Opened>,
): Promise<Opened> {
  const { flags, monitoring, logger } = setup;
  if (flags.emptyContainer === undefined) return open();
  let logged: string | undefined;
  for (;;) {
    const files = await listFiles(directory);
    try {
      return await open();
    } catch (error) {
      if (flags.emptyContainer === "exit") {
        throw error instanceof NoData ? addContainerAdvice(error) : error;
      }
      if (!mayGetData(error, logged !== undefined)) throw error;
      if (error.message !== logged) logger.warn({ event: "no-data" }, error.message);
      logged = error.message;
      monitoring?.setObstacle(`this node is waiting for data: ${error.message}`);
      // Opening a directory can lock it, which would fail the command that is awaited.
      const isRepeatable = files === undefined || error.code === "TSO_LOCKED";
      do {
        await delay(RETRY_MS);
        exitIfSignalled();
      } while (!isRepeatable && (await listFiles(directory)) === files);
    }
  }
}

/**
 * `tsoracle init` or `import` may still be writing, and would be killed with the container. Either
 * can take the lock before the server's first attempt.
 */
function mayGetData(error: unknown, hasWaited: boolean): error is OracleError {
  if (error instanceof NoData) return true;
  if (!(error instanceof OracleError)) return false;
  return error.code === "TSO_LOCKED" || (hasWaited && error.code === "TSO_WRONG_FORMAT");
}

/** Returns `undefined` for a store, and for a directory whose error `open` has to report. */
async function listFiles(directory: string | undefined): Promise<string | undefined> {
  if (directory === undefined) return undefined;
  const names = await listIfExists(nodeDisk, directory).catch(() => undefined);
  return names?.toSorted().join("/");
}

function addContainerAdvice({ message }: OracleError): ExitError {
  return usageError(
    `${message}. For a container, that command is the image with the same volume and variables: \`docker run --rm -v VOLUME:/data IMAGE init\``,
  );
}
