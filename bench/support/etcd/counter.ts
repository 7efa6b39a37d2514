/**
 * A compare-and-swap counter, as applications build it on etcd. A caller writes the next number if
 * the key is unchanged since it was read, and otherwise retries with the new value.
 */
import { BinaryReader, BinaryWriter } from "@bufbuild/protobuf/wire";
import { type Http2Method, http2Method } from "../http2-caller.ts";
import type { Caller, CallFigures, Load } from "../sides.ts";

/** The key's value and the revision that wrote it; both 0 before the first write. */
interface Seen {
  readonly value: number;
  readonly revision: number;
}

interface Swap extends Seen {
  readonly succeeded: boolean;
}

const KEY = "counter";

export class EtcdCounter implements Caller {
  readonly #txn: Http2Method;

  constructor(address: string) {
    this.#txn = http2Method(address, "/etcdserverpb.KV/Txn");
  }

  /** Counts the numbers allocated, not the attempts. */
  async run({ callers, seconds }: Load): Promise<CallFigures> {
    const latenciesUs = new Float64Array(Math.ceil(100_000 * seconds));
    let calls = 0;
    const began = performance.now();
    const until = began + seconds * 1000;
    const caller = async (): Promise<void> => {
      let seen: Seen = { value: 0, revision: 0 };
      for (let before = performance.now(); before < until;) {
        const swap = await this.#swap(seen);
        seen = swap;
        const after = performance.now();
        if (swap.succeeded) {
          latenciesUs[calls++] = (after - before) * 1000;
          before = after;
        } else if (after >= until) {
          return;
        }
      }
    };
    await Promise.all(Array.from({ length: callers }, caller));
    return {
      calls,
      seconds: (performance.now() - began) / 1000,
      latenciesUs: latenciesUs.subarray(0, calls),
    };
  }

  close(): Promise<void> {
    return this.#txn.close();
  }

  async #swap(seen: Seen): Promise<Swap> {
    const next = seen.value + 1;
    const reply = await this.#txn.call(request(seen.revision, next), read);
    const { succeeded, headerRevision: revision, found } = reply;
    return succeeded ? { succeeded, value: next, revision } : { succeeded, ...found };
  }
}

/** TxnRequest: puts `next` if the last write of the key was `revision`, otherwise reads the key. */
function request(revision: number, next: number): Buffer {
  const writer = new BinaryWriter();
  writer.uint32(bytesField(1)).fork(); // compare: the result "equal" is 0
  writer.uint32(numberField(2)).int32(2); // target: the revision of the last write
  writer.uint32(bytesField(3)).string(KEY);
  writer.uint32(numberField(6)).int64(revision).join();
  writer.uint32(bytesField(2)).fork().uint32(bytesField(2)).fork(); // success: put
  writer.uint32(bytesField(1)).string(KEY).uint32(bytesField(2)).string(String(next)).join().join();
  writer.uint32(bytesField(3)).fork().uint32(bytesField(1)).fork(); // failure: range
  writer.uint32(bytesField(1)).string(KEY).join().join();
  return Buffer.from(writer.finish());
}

/** TxnResponse: header 1, succeeded 2, responses 3. */
function read(reply: Uint8Array): {
  readonly succeeded: boolean;
  readonly headerRevision: number;
  readonly found: Seen;
} {
  const fields = fieldsOf(reply);
  const header = fieldsOf(bytesOf(fields.get(1)));
  const responses = fieldsOf(bytesOf(fields.get(3)));
  const range = fieldsOf(bytesOf(responses.get(1)));
  const pair = fieldsOf(bytesOf(range.get(2))); // KeyValue: mod_revision 3, value 5
  return {
    succeeded: fields.get(2) === 1,
    headerRevision: Number(header.get(3)),
    found: {
      value: Number(new TextDecoder().decode(bytesOf(pair.get(5)))),
      revision: Number(pair.get(3) ?? 0),
    },
  };
}

/** The last value of each field. */
function fieldsOf(bytes: Uint8Array): ReadonlyMap<number, number | Uint8Array> {
  const fields = new Map<number, number | Uint8Array>();
  const reader = new BinaryReader(bytes);
  while (reader.pos < reader.len) {
    const [field, wire] = reader.tag();
    fields.set(field, wire === 2 ? reader.bytes() : Number(reader.uint64()));
  }
  return fields;
}

function bytesOf(value: number | Uint8Array | undefined): Uint8Array {
  return value instanceof Uint8Array ? value : new Uint8Array();
}

function bytesField(field: number): number {
  return (field << 3) | 2;
}

function numberField(field: number): number {
  return field << 3;
}
