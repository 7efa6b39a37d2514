/** The interface through which the service uses JetStream, Kafka or PostgreSQL. */
import type { LogBackend } from "tsoracle";
import type { Publish } from "../outbox.ts";

export interface Connection {
  readonly backend: LogBackend;
  readonly publish: Publish;
}

/** The values of the flags that connect.ts describes. */
export interface ConnectionOptions {
  readonly address: string;
  readonly client: object;
  readonly snapshots: string | undefined;
  readonly deletesEntries: boolean;
}
