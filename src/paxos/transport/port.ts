/** Opens the port on which a node accepts its peers. */

import { createServer, type Server } from "node:net";
import { invalidOption, messageOf } from "../../lib/base/errors.ts";
import { checkHostPort } from "../../lib/base/host-port.ts";

export interface Port {
  /** HOST:PORT, with the actual port if port 0 was requested. */
  readonly address: string;
  readonly server: Server;
}

/** The maximum number of concurrent connections, which is far more than a cluster needs. */
const CONNECTIONS_MAX = 1_024;

/** @throws OracleError TSO_INVALID_OPTION if the address is not valid, or not available. */
export async function openPort(listen: string): Promise<Port> {
  const { host, writtenHost, port } = checkHostPort("listen", listen);
  const server = createServer({ noDelay: true });
  server.maxConnections = CONNECTIONS_MAX;
  try {
    await new Promise<void>((resolve, reject) => {
      server.once("error", reject);
      server.listen({ host, port, exclusive: true }, resolve);
    });
  } catch (error) {
    throw invalidOption(`cannot listen on ${listen}: ${messageOf(error)}`, { cause: error });
  }
  // failing to accept one connection does not affect later ones
  server.on("error", () => undefined);
  const bound = server.address();
  return {
    address: `${writtenHost}:${bound !== null && typeof bound === "object" ? bound.port : ""}`,
    server,
  };
}
