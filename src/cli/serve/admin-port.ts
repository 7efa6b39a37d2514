/** The port of --admin-listen: `tsoracle.admin.v1`, which only reads. */
import { messageOf, OracleError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import type { Method } from "../../grpc/core/service.ts";
import { Listener } from "../../grpc/listener.ts";
import { hostPort } from "../../net/host.ts";
import { adminMethods } from "../../server/rpc/admin-service.ts";
import { Reflection } from "../../server/rpc/reflection-service.ts";
import type { LogStatus } from "../../server/shared/log-status.ts";
import { hostOf } from "../options/node-addresses.ts";
import type { ServePaxosFlags } from "./options.ts";
import type { Backend } from "./run-server.ts";

/** As in tsoracle in Rust. */
const REQUEST_BYTES_MAX = 65_536;
/** The port for clients leaves 128 descriptors to the rest of the process, the disk included. */
const CONNECTIONS_MAX = 32;
/** Time for open connections to end, ms. Every call is answered at once. */
const CLOSING_MS = 1_000;

/**
 * Opens the backend, with the port beside it if there is to be one. The port is first: a wrong
 * address ends the start before anything else is touched, and opening a node's data can take
 * minutes.
 * @throws OracleError TSO_INVALID_OPTION if it cannot listen there
 */
export async function withAdminPort(
  { adminListen, reflection }: Pick<ServePaxosFlags, "adminListen" | "reflection">,
  logger: Logger,
  open: () => Promise<Backend>,
): Promise<Backend> {
  if (adminListen === undefined) return open();
  let read: () => LogStatus | undefined = () => undefined;
  const described = reflection ? new Reflection("administrators") : undefined;
  const methods = [...adminMethods(() => read()), ...(described?.methods ?? [])];
  const listener = await listen(adminListen, methods, logger);
  const closePort = async (graceMs: number): Promise<void> => {
    described?.close();
    await listener.close(graceMs);
  };
  try {
    const backend = await open();
    read = () => backend.logStatus?.();
    const close = async (): Promise<void> => {
      await Promise.all([closePort(CLOSING_MS), backend.close()]);
    };
    return { ...backend, close };
  } catch (error) {
    await closePort(0);
    throw error;
  }
}

async function listen(
  address: string,
  methods: readonly Method[],
  logger: Logger,
): Promise<Listener> {
  const host = hostOf(address);
  try {
    const listener = await Listener.listen({
      host,
      port: Number(address.slice(address.lastIndexOf(":") + 1)),
      tls: undefined,
      methods,
      messageMax: REQUEST_BYTES_MAX,
      connectionsMax: CONNECTIONS_MAX,
      onRefused: (count) => {
        if (count === 1)
          logger.warn(
            { event: "admin-connection-refused", connectionsMax: CONNECTIONS_MAX },
            "a connection to --admin-listen was refused: the limit of open connections is reached",
          );
      },
    });
    const bound = hostPort({ host, port: listener.port });
    logger.info({ event: "admin", address: bound }, `tsoracle.admin.v1 on ${bound}`);
    return listener;
  } catch (error) {
    throw new OracleError(
      "TSO_INVALID_OPTION",
      `--admin-listen: cannot listen on ${address}: ${messageOf(error)}`,
      { cause: error },
    );
  }
}
