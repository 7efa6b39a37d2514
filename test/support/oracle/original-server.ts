/** Models how a single Rust tsoracle server writes its files, and how it reads them at startup. */
import { encodeUtf8 } from "../../../src/lib/base/encoding/bytes.ts";
import { crc32c } from "../../../src/lib/disk/crc32c.ts";
import { isErrno, type ReplacingDisk } from "../../../src/lib/disk/disk.ts";
import { decodeDense, decodeState } from "../../../src/oracle/drivers/rust/format.ts";
import type { RustLease } from "../../../src/oracle/drivers/rust/state.ts";

export function stateFile(highWater: number | bigint): Uint8Array {
  return sealed("TSOR", [u64(highWater)]);
}

export function denseFile(next: Iterable<readonly [string, bigint]>, maxKeys = 10_000n) {
  const keys = [...next]
    .map(([key, value]) => ({ key: Buffer.from(key), value }))
    .sort((a, b) => Buffer.compare(a.key, b.key));
  const records = keys.flatMap(({ key, value }) => [u16(key.length), key, u64(value)]);
  return sealed("TSOD", [u64(maxKeys), u32(keys.length), ...records]);
}

export function leasesFile(leases: readonly RustLease[]): Uint8Array {
  const records = [...leases]
    .sort((a, b) => a.id - b.id)
    .flatMap((lease) => [
      ...[u64(lease.id), u16(lease.holder.length), lease.holder, u64(lease.holderEpoch)],
      ...[u64(lease.ttlMs), u64(lease.bound), u64(lease.expiresAtMs)],
      Uint8Array.of(lease.isSuperseded ? 1 : 0),
    ]);
  return sealed("TSOO", [u32(leases.length), ...records]);
}

/** Returns the bytes followed by their checksum. */
export function withChecksum(bytes: Uint8Array): Uint8Array {
  return new Uint8Array(Buffer.concat([bytes, u32(crc32c(bytes))]));
}

function sealed(magic: string, fields: readonly Uint8Array[]): Uint8Array {
  return withChecksum(Buffer.concat([encodeUtf8(magic), Uint8Array.of(1), ...fields]));
}

function u16(value: number): Uint8Array {
  const bytes = Buffer.alloc(2);
  bytes.writeUInt16LE(value);
  return bytes;
}

function u32(value: number): Uint8Array {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32LE(value);
  return bytes;
}

function u64(value: number | bigint): Uint8Array {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64LE(BigInt(value));
  return bytes;
}

/**
 * Writes a file as Rust tsoracle does: under a temporary name first, with a sync after each step.
 */
export async function replaceFile(
  disk: ReplacingDisk,
  directory: string,
  name: string,
  bytes: Uint8Array,
): Promise<void> {
  const unfinished = `${directory}/${name}.tmp`;
  await disk.remove(unfinished).catch(() => undefined);
  const file = await disk.create(unfinished);
  await file.write(bytes, 0);
  await file.datasync();
  await file.close();
  await disk.rename(unfinished, `${directory}/${name}`);
  await disk.syncDirectory(directory);
}

/** What one run of Rust tsoracle has granted. */
export interface Granted {
  readonly number: bigint;
  /** The run's timestamps were greater than `above` and at most `through`, in ms. */
  readonly above: number;
  readonly through: number;
}

/**
 * Simulates a run of Rust tsoracle that grants one number of `key`. A missing file makes it start
 * from 0. Returns `undefined` if it would refuse the directory.
 */
export async function grantOne(
  disk: ReplacingDisk,
  directory: string,
  key: string,
): Promise<Granted | undefined> {
  const read = async <T>(name: string, decode: (path: string, bytes: Uint8Array) => T) => {
    const path = `${directory}/${name}`;
    const bytes = await disk.read(path).catch((error: unknown) => {
      if (isErrno(error, "ENOENT")) return undefined;
      throw error;
    });
    return bytes === undefined ? undefined : decode(path, bytes);
  };
  let highWater: number;
  try {
    highWater = (await read("state", decodeState)) ?? 0;
  } catch {
    return undefined;
  }
  const next = new Map((await read("dense", decodeDense))?.next);
  const number = next.get(key) ?? 0n;
  const through = highWater + 3_000;
  await replaceFile(disk, directory, "state", stateFile(through));
  await replaceFile(disk, directory, "dense", denseFile(next.set(key, number + 1n)));
  return { number, above: highWater, through };
}
