/**
 * The flags with which service.ts and recover.ts reach the log:
 *
 *     --jetstream A,B,C   the JetStream servers, or
 *     --kafka A,B,C       the Kafka brokers, or
 *     --postgres URL      the PostgreSQL primary
 *     --jetstream-monitoring A,B,C
 *                         the URLs of the JetStream servers' monitoring ports
 *     --client FILE       further options of that log's client as JSON, such as TLS and SASL
 *     --snapshots NAME    on JetStream, a bucket, `billing` by default; on Kafka, a directory that
 *                         all processes share; on PostgreSQL, a table, `snapshots` by default
 *     --delete-entries    deletes the entries that a snapshot covers, even those of other writers
 */
import { readFileSync } from "node:fs";
import type { Connection } from "./connections/connection.ts";

export const CONNECTION_FLAGS = {
  jetstream: { type: "string" },
  "jetstream-monitoring": { type: "string" },
  kafka: { type: "string" },
  postgres: { type: "string" },
  client: { type: "string" },
  snapshots: { type: "string" },
  "delete-entries": { type: "boolean", default: false },
} as const;

interface Flags {
  readonly jetstream?: string;
  readonly "jetstream-monitoring"?: string;
  readonly kafka?: string;
  readonly postgres?: string;
  readonly client?: string;
  readonly snapshots?: string | undefined;
  readonly "delete-entries": boolean;
}

/** Imports only the chosen client, so that the others need not be installed. */
export async function connect(flags: Flags): Promise<Connection> {
  const { jetstream, kafka, postgres, client, snapshots } = flags;
  const [address, ...others] = [jetstream, kafka, postgres].filter((each) => each !== undefined);
  if (!address || others.length > 0) {
    throw new Error("pass exactly one of --jetstream, --kafka and --postgres, with its address");
  }
  const options = {
    address,
    client: client === undefined ? {} : JSON.parse(readFileSync(client, "utf8")),
    snapshots,
    deletesEntries: flags["delete-entries"],
  };
  if (jetstream) {
    const monitoring = flags["jetstream-monitoring"]?.split(",");
    return (await import("./connections/jetstream.ts")).connectJetStream(options, monitoring);
  }
  if (kafka) return (await import("./connections/kafka.ts")).connectKafka(options);
  return (await import("./connections/postgres.ts")).connectPostgres(options);
}
