/** Shared by `recover` and `set-addresses`, which check that no node is running at an address. */

import { EXIT, ExitError } from "../lib/base/exit-codes.ts";
import type { PeerTls } from "../paxos/transport/peer-certificate.ts";

export interface ProbeOptions {
  /** Reads the certificate of the node at `address`; `undefined` if the nodes do not use TLS. */
  readonly readTls: (address: string) => Promise<PeerTls | undefined>;
  /** Whether a listener that does not identify itself may be ignored. */
  readonly oldMachinesAreOff: boolean;
}

/** Creates the error for a listener that does not identify itself. */
export function unknownListenerError(problem: string): ExitError {
  return new ExitError(
    EXIT.failed,
    `${problem}. If the nodes use TLS, add --peer-tls-cert, --peer-tls-key and --peer-tls-ca. If the process is not a node, add --old-machines-are-off. Nothing was changed`,
  );
}
