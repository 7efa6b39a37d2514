/**
 * Loads `@platformatic/kafka`, and describes the part of it that the backend uses: connections and
 * single requests. Its `Consumer` would resume silently after a failover, which can hide a loss, and
 * its other clients wait for a silent first broker at every lookup.
 */
import { invalidOption, isAggregateError, isError, messageOf } from "../../../lib/base/errors.ts";

export interface Address {
  readonly host: string;
  readonly port: number;
}

export interface Connection {
  readonly socket: { destroy(): unknown } | undefined;
  connect(host: string, port: number): unknown;
  isConnected(): boolean;
  on(event: "error", listener: () => void): unknown;
  close(): unknown;
}

export interface Metadata {
  readonly brokers: readonly (Address & { readonly nodeId: number })[];
  readonly topics: readonly {
    readonly topicId: string;
    readonly partitions: readonly {
      readonly partitionIndex: number;
      readonly leaderId: number;
      readonly leaderEpoch: number;
      readonly replicaNodes: readonly number[];
    }[];
  }[];
}

export interface Batch {
  readonly attributes: number;
  readonly producerId: bigint;
  readonly firstOffset: bigint;
  readonly lastOffsetDelta: number;
  readonly records: readonly { readonly offsetDelta: number; readonly value: Uint8Array | null }[];
}

export interface Fetched {
  readonly abortedTransactions: readonly Pick<Batch, "producerId" | "firstOffset">[] | null;
  readonly records?: readonly Batch[] | null;
}

/** One version of a request in Kafka's protocol. */
interface Request<Fields extends unknown[], Response> {
  readonly api: {
    readonly key: number;
    readonly version: number;
    async(connection: Connection, ...fields: Fields): Promise<Response>;
  };
}

export interface Client {
  readonly clientSoftwareName: string;
  readonly clientSoftwareVersion: string;
  readonly Connection: new (clientId: string, options: object) => Connection;
  parseBroker(broker: string | Address): Address;
  findErrorBy(error: unknown, property: string, value: unknown): unknown;
  readonly apiVersionsV3: Request<
    [softwareName: string, softwareVersion: string],
    { apiKeys: { apiKey: number; minVersion: number; maxVersion: number }[] }
  >;
  readonly metadataV12: Request<[topics: string[], createsTopics: boolean], Metadata>;
  readonly describeConfigsV2: Request<
    [resources: object[]],
    { results: { configs: { name: string; value: string | null | undefined }[] }[] }
  >;
  readonly produceV7: Request<
    [acks: number, timeoutMs: number, messages: object[]],
    boolean | { responses: { partitionResponses: { baseOffset: bigint }[] }[] }
  >;
  readonly fetchV13: Request<
    [
      waitMs: number,
      minBytes: number,
      maxBytes: number,
      isolation: number,
      sessionId: number,
      sessionEpoch: number,
      topics: object[],
      forgottenTopics: object[],
      rack: string,
    ],
    { responses: { partitions: Fetched[] }[] }
  >;
  readonly listOffsetsV4: Request<
    [replica: number, isolation: number, topics: object[]],
    { topics: { partitions: { offset: bigint }[] }[] }
  >;
  readonly deleteRecordsV1: Request<[topics: object[], timeoutMs: number], unknown>;
}

const NEEDS = "the Kafka backend needs @platformatic/kafka 2.15 or later";
const INSTALL = "run `npm install @platformatic/kafka@2`";

/** @throws OracleError TSO_INVALID_OPTION */
export async function importClient(): Promise<Client> {
  let client: Client;
  // Only within `try` does every bundler accept a package that is not installed.
  try {
    client = await import("@platformatic/kafka");
  } catch (cause) {
    throw invalidOption(`${NEEDS}, but it could not be loaded: ${INSTALL}`, { cause });
  }
  checkClient(client);
  return client;
}

/** Refuses a client that would work until another writer sends a compressed message. */
export function checkClient(client: Pick<Client, "clientSoftwareVersion">): void {
  const version = String(client.clientSoftwareVersion);
  const [major = 0, minor = 0] = version.split(".").map(Number);
  const isSupported = major > 2 || (major === 2 && minor >= 15);
  if (!isSupported) throw invalidOption(`${NEEDS}, but ${version} is installed: ${INSTALL}`);
}

/** Includes the nested errors, because the client's own message omits the broker's reason. */
export function describeFailure(error: unknown): string {
  if (isAggregateError(error)) return [...new Set(error.errors.map(describeFailure))].join("; ");
  const message = messageOf(error).replace(/\.$/, "");
  return isError(error) && error.cause ? `${message}: ${describeFailure(error.cause)}` : message;
}
