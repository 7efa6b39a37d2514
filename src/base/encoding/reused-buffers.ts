/**
 * Large buffers that are filled again once a socket has written what was in them. As garbage, the
 * pieces of a snapshot that a node sends, 32 MiB a second, make V8 collect its whole heap about
 * twice a second: it counts buffers outside of the heap as part of it.
 */

/** Free buffers that a pool keeps: as many as the pieces that one peer has asked for by default. */
const FREE_MAX = 16;

const pools = new WeakMap<ArrayBufferLike, ReusedBuffers>();

export class ReusedBuffers {
  #free: Uint8Array[] = [];

  /**
   * A copy that is sent in one message, and to which nothing keeps a reference after that. If it is
   * never written, it becomes garbage.
   */
  copy(bytes: Uint8Array): Uint8Array {
    const known = this.#free.findIndex(({ length }) => length === bytes.length);
    const buffer = this.#free.splice(known, known < 0 ? 0 : 1)[0] ?? new Uint8Array(bytes.length);
    buffer.set(bytes);
    pools.set(buffer.buffer, this);
    return buffer;
  }

  /** The parts with which a copy ends. */
  static endsOf(parts: readonly Uint8Array[]): readonly Uint8Array[] {
    return parts.filter(
      ({ buffer, byteOffset, byteLength }) =>
        byteOffset + byteLength === buffer.byteLength && pools.has(buffer),
    );
  }

  /**
   * To be called when a socket has written these bytes, and everything before them. The buffer of a
   * copy is free once its last byte is written.
   */
  static written(parts: readonly Uint8Array[]): void {
    for (const { buffer } of ReusedBuffers.endsOf(parts)) {
      const pool = pools.get(buffer);
      pools.delete(buffer);
      if (pool !== undefined && pool.#free.length < FREE_MAX)
        pool.#free.push(new Uint8Array(buffer));
    }
  }
}
