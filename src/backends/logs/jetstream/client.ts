/** Loads the NATS client, and checks its version. */
import type { jetstreamManager } from "@nats-io/jetstream";
import type { connect, headers } from "@nats-io/transport-node";
import { invalidOption } from "../../../lib/base/errors.ts";
import { warnOnce } from "../../../lib/platform/warnings/warn-once.ts";

interface Client {
  readonly connect: typeof connect;
  readonly headers: typeof headers;
  readonly jetstreamManager: typeof jetstreamManager;
}

const INSTALL = "run `npm install @nats-io/transport-node@3 @nats-io/jetstream@3`";

/** @throws OracleError TSO_INVALID_OPTION */
export async function importClient(): Promise<Client> {
  // Only within `try` does every bundler accept a package that is not installed.
  try {
    const { connect, headers } = await import("@nats-io/transport-node");
    const { jetstreamManager } = await import("@nats-io/jetstream");
    return { connect, headers, jetstreamManager };
  } catch (cause) {
    throw invalidOption(
      `the JetStream log needs the NATS client, which could not be loaded: ${INSTALL}`,
      { cause },
    );
  }
}

/**
 * Warns of an unsupported transport. It is not refused, because whether it works depends on the
 * release of `@nats-io/jetstream`, which reports no version. The version comes from a connection,
 * because a bundle has no `package.json`.
 */
export function checkClient(nats: object): void {
  const version: unknown = Reflect.get(nats, "protocol")?.transport?.version;
  const [major, minor = 0] = String(version).split(".").map(Number);
  if (major === 3 && minor >= 2) return;
  warnOnce(
    "TSO_UNSUPPORTED_CLIENT",
    `the JetStream log supports @nats-io/transport-node 3.2 or a later 3.x, but ${version ?? "an unknown release"} is installed, with which reads may fail or leak memory: ${INSTALL}`,
  );
}
