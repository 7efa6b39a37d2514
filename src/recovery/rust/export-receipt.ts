/**
 * Reads the receipt of a stopped Rust tsoracle server: the JSON object that its `export file`
 * command prints. The numbers go up to 2^64-1, so plain `JSON.parse` would round them.
 */

import { readStrictJson } from "../../lib/base/encoding/strict-json.ts";
import { U64_MAX } from "../../lib/base/encoding/u64.ts";
import { OracleError } from "../../lib/base/errors.ts";
import type { RustLease, RustState } from "../../oracle/drivers/rust/state.ts";
import { DEFAULT_LIMITS } from "../../oracle/rules/limits.ts";
import { isSequenceKey } from "../../oracle/rules/sequence.ts";
import { PHYSICAL_MS_MAX } from "../../oracle/rules/timestamp.ts";

const SCHEMA = "tsoracle.stopped-file-state";
const VERSION = 1n;
const DEPTH_MAX = 8;

/** @throws OracleError TSO_WRONG_FORMAT with `path` and the invalid field */
export function decodeReceipt(path: string, text: string): RustState {
  const receipt = new Field(path, "", parse(path, text));
  const schema = receipt.get("schema").text();
  if (schema !== SCHEMA) {
    throw receipt.error(`has the schema "${schema}", but must have "${SCHEMA}"`);
  }
  const version = receipt.get("schema_version").number();
  if (version !== VERSION) {
    throw receipt.error(`has schema version ${version}, but this release reads version ${VERSION}`);
  }
  const next = receipt.get("dense_next_unallocated").all();
  return {
    highWater: receipt.get("committed_reservation_high_water_physical_ms").ms(),
    sequences: {
      maxKeys: receipt.get("dense_cardinality_cap").number(),
      next: new Map(next.map(decodeNext)),
    },
    leases: receipt.get("leases").items().map(decodeLease),
  };
}

function decodeNext([key, value]: readonly [string, Field]): readonly [string, bigint] {
  if (!isSequenceKey(key, DEFAULT_LIMITS)) {
    throw value.error(
      `is not a valid sequence key: it must be 1 to ${DEFAULT_LIMITS.maxKeyBytes} bytes of UTF-8`,
    );
  }
  return [key, value.number()];
}

function decodeLease(lease: Field): RustLease {
  return {
    id: lease.get("lease_id").ms(),
    holder: lease.get("holder_hex").bytes(),
    holderEpoch: lease.get("holder_epoch").number(),
    ttlMs: lease.get("ttl_ms").ms(),
    bound: lease.get("ts_upper_bound_physical_ms").ms(),
    expiresAtMs: lease.get("expires_at_unix_ms").ms(),
    isSuperseded: lease.get("superseded").flag(),
  };
}

/** Parses the JSON, converting numbers to strings of digits. */
function parse(path: string, text: string): unknown {
  return readStrictJson(text, {
    depthMax: DEPTH_MAX,
    keepsNumberLiterals: true,
    describeRepeat: () => "this name appears twice",
    createError: (problem, place) =>
      new OracleError("TSO_WRONG_FORMAT", `${path} is damaged or truncated: ${place}: ${problem}`),
  });
}

/** A value in the receipt, with its location for error messages. */
class Field {
  readonly #path: string;
  readonly #place: string;
  readonly #value: unknown;

  constructor(path: string, place: string, value: unknown) {
    this.#path = path;
    this.#place = place;
    this.#value = value;
  }

  error(what: string): OracleError {
    return new OracleError("TSO_WRONG_FORMAT", `${this.#path}${this.#place} ${what}`);
  }

  /** Returns a field of an object. Its value is `undefined` if the field is missing. */
  get(name: string): Field {
    const entry = this.#entries().find(([key]) => key === name);
    return new Field(this.#path, `${this.#place || ":"} ${name}`, entry?.[1]);
  }

  all(): readonly (readonly [string, Field])[] {
    return this.#entries().map(([key, value]) => [
      key,
      new Field(this.#path, `${this.#place} ${JSON.stringify(key)}`, value),
    ]);
  }

  items(): readonly Field[] {
    if (!Array.isArray(this.#value)) throw this.error("must be an array");
    return this.#value.map(
      (value, at) => new Field(this.#path, `${this.#place} ${at + 1}:`, value),
    );
  }

  text(): string {
    if (typeof this.#value !== "string") throw this.error("must be a string");
    return this.#value;
  }

  number(): bigint {
    const digits = typeof this.#value === "string" ? this.#value : "";
    const value = /^\d{1,20}$/.test(digits) ? BigInt(digits) : U64_MAX + 1n;
    if (value > U64_MAX) throw this.error("must be a whole number from 0 to 2^64-1");
    return value;
  }

  ms(): number {
    const value = this.number();
    if (value > BigInt(PHYSICAL_MS_MAX)) throw this.error(`is ${value} ms, which is above 2^46-1`);
    return Number(value);
  }

  bytes(): Uint8Array {
    const hex = this.text();
    if (!/^(?:[0-9a-f]{2})+$/i.test(hex)) throw this.error("must be a hex string");
    return new Uint8Array(Buffer.from(hex, "hex"));
  }

  flag(): boolean {
    if (typeof this.#value !== "boolean") throw this.error("must be true or false");
    return this.#value;
  }

  #entries(): readonly (readonly [string, unknown])[] {
    if (typeof this.#value !== "object" || this.#value === null) {
      throw this.error("must be an object");
    }
    return Object.entries(this.#value);
  }
}
