/**
 * Stores each snapshot as an object that is named after its position, in the standard layout of a
 * NATS object store: chunks on one subject, followed by a description on another.
 *
 * Every request goes to the bucket's leader. The package `@nats-io/obj` reads through consumers,
 * which can be placed on a silent server. It also deletes an object's chunks if the acknowledgement
 * of its description is lost, which leaves the newest snapshot unreadable.
 */
import { createHash, randomBytes } from "node:crypto";
import { OracleError } from "../../../lib/base/errors.ts";
import type { Connection } from "./connection.ts";

/** The fields of an object's description that are read here. */
interface Description {
  /** The last token of the subject of the object's chunks. */
  readonly nuid: string;
  readonly chunks: number;
  readonly digest: string;
  readonly deleted?: boolean;
}

const CHUNK_BYTES = 128 * 1024;
/** Another node can replace or trim a snapshot while this one loads it. */
const LOAD_ATTEMPTS = 3;

export class SnapshotBucket {
  /** The stream that holds the bucket. */
  readonly stream: string;
  readonly #connection: Connection;
  readonly #bucket: string;
  readonly #chunkPrefix: string;
  readonly #descriptionPrefix: string;

  constructor(connection: Connection, bucket: string) {
    this.stream = `OBJ_${bucket}`;
    this.#connection = connection;
    this.#bucket = bucket;
    this.#chunkPrefix = `$O.${bucket}.C.`;
    this.#descriptionPrefix = `$O.${bucket}.M.`;
  }

  async save(position: number, bytes: Uint8Array): Promise<void> {
    const { client, createHeaders } = this.#connection;
    const replaced = await this.#describe(position);
    // The position lets a trim find the chunks of an interrupted save.
    const nuid = `${position}-${randomBytes(12).toString("hex")}`;
    const written = await this.#writeChunks(nuid, bytes);
    const description = {
      ...written,
      bucket: this.#bucket,
      name: String(position),
      size: bytes.length,
      mtime: new Date().toISOString(),
    };
    const headers = createHeaders();
    headers.set("Nats-Rollup", "sub");
    await client.publish(this.#formatSubject(position), JSON.stringify(description), { headers });
    if (replaced !== undefined) await this.#purge(this.#chunkPrefix + replaced.nuid);
  }

  /** @throws OracleError TSO_STORAGE if the newest snapshot is damaged */
  async load(): Promise<Uint8Array | undefined> {
    let positions = await this.#listPositions();
    for (let attempt = 0; attempt < LOAD_ATTEMPTS; attempt++) {
      const description = await this.#describeFirst(positions);
      const bytes = description && (await this.#readChunks(description));
      if (bytes !== undefined) return bytes;
      const [highest] = positions;
      positions = await this.#listPositions();
      if (description === undefined && positions[0] === highest) return undefined;
    }
    throw new OracleError(
      "TSO_STORAGE",
      `the snapshot ${positions[0]} in the bucket ${this.#bucket} is damaged, or was replaced during each of ${LOAD_ATTEMPTS} attempts to load it. If this persists, call compact() on a running node, or recover from a backup`,
    );
  }

  async trim(before: number): Promise<void> {
    for (const position of await this.#listPositions()) {
      if (position >= before) continue;
      const description = await this.#describe(position);
      if (description !== undefined) await this.#purge(this.#chunkPrefix + description.nuid);
      await this.#purge(this.#formatSubject(position));
    }
    for (const nuid of await this.#listTokens(this.#chunkPrefix)) {
      const [, position] = /^(\d+)-[\da-f]{24}$/.exec(nuid) ?? [];
      if (Number(position) < before) await this.#purge(this.#chunkPrefix + nuid);
    }
  }

  async #writeChunks(nuid: string, bytes: Uint8Array): Promise<Description> {
    const { client, nats } = this.#connection;
    const chunkBytes = Math.min(CHUNK_BYTES, nats.info?.max_payload ?? CHUNK_BYTES);
    const hash = createHash("sha256");
    try {
      for (let start = 0; start < bytes.length; start += chunkBytes) {
        const chunk = bytes.subarray(start, start + chunkBytes);
        hash.update(chunk);
        await client.publish(this.#chunkPrefix + nuid, chunk);
      }
    } catch (error) {
      this.#purge(this.#chunkPrefix + nuid).catch(() => undefined); // A trim also deletes them.
      throw error;
    }
    const chunks = Math.ceil(bytes.length / chunkBytes);
    return { nuid, chunks, digest: formatDigest(hash.digest()) };
  }

  /** Returns undefined if a chunk is missing or damaged. */
  async #readChunks(description: Description): Promise<Uint8Array | undefined> {
    const next = { seq: 1, next_by_subj: this.#chunkPrefix + description.nuid };
    const hash = createHash("sha256");
    const chunks: Uint8Array[] = [];
    while (chunks.length < description.chunks) {
      const message = await this.#connection.streams.getMessage(this.stream, next);
      if (message === null) return undefined;
      const { data, seq } = message;
      hash.update(data);
      chunks.push(data);
      next.seq = seq + 1;
    }
    return formatDigest(hash.digest()) === description.digest ? Buffer.concat(chunks) : undefined;
  }

  async #describeFirst(positions: readonly number[]): Promise<Description | undefined> {
    for (const position of positions) {
      const description = await this.#describe(position);
      if (description !== undefined) return description;
    }
    return undefined;
  }

  async #describe(position: number): Promise<Description | undefined> {
    const request = { last_by_subj: this.#formatSubject(position) };
    const message = await this.#connection.streams.getMessage(this.stream, request);
    const description = message?.json<Description>();
    return description?.deleted ? undefined : description;
  }

  /** Lists the positions from the highest, including those of objects that are marked as deleted. */
  async #listPositions(): Promise<readonly number[]> {
    return (await this.#listTokens(this.#descriptionPrefix))
      .map((token) => Buffer.from(token, "base64url").toString())
      .filter((name) => /^\d+$/.test(name))
      .map(Number)
      .sort((one, other) => other - one);
  }

  async #listTokens(prefix: string): Promise<readonly string[]> {
    const request = { subjects_filter: `${prefix}>` };
    const { state } = await this.#connection.streams.info(this.stream, request);
    return Object.keys(state.subjects ?? {}).map((subject) => subject.slice(prefix.length));
  }

  #purge(subject: string): Promise<unknown> {
    return this.#connection.streams.purge(this.stream, { filter: subject });
  }

  #formatSubject(position: number): string {
    return this.#descriptionPrefix + encodeBase64Url(Buffer.from(String(position)));
  }
}

function formatDigest(digest: Uint8Array): string {
  return `SHA-256=${encodeBase64Url(digest)}`;
}

/** Unlike Node's `base64url`, the object store keeps the padding. */
function encodeBase64Url(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("base64").replaceAll("+", "-").replaceAll("/", "_");
}
