/**
 * A pool of large buffers that are reused once a socket has written their contents. V8 counts
 * off-heap buffers towards its heap size, so without the pool, sending snapshot chunks at 32 MiB
 * per second would trigger a full garbage collection about twice per second.
 */

/** The maximum number of free buffers: the default number of chunks that a peer has requested. */
const FREE_MAX = 16;

const pools = new WeakMap<ArrayBufferLike, ReusedBuffers>();

export class ReusedBuffers {
  #free: Uint8Array[] = [];

  /**
   * Returns a pooled copy. It must be sent in a single message and not referenced afterwards. If it
   * is never written, it is garbage collected.
   */
  copy(bytes: Uint8Array): Uint8Array {
    const known = this.#free.findIndex(({ length }) => length === bytes.length);
    const buffer = this.#free.splice(known, known < 0 ? 0 : 1)[0] ?? new Uint8Array(bytes.length);
    buffer.set(bytes);
    pools.set(buffer.buffer, this);
    return buffer;
  }

  /** Returns the parts that contain the last byte of a pooled copy. */
  static endsOf(parts: readonly Uint8Array[]): readonly Uint8Array[] {
    return parts.filter(
      ({ buffer, byteOffset, byteLength }) =>
        byteOffset + byteLength === buffer.byteLength && pools.has(buffer),
    );
  }

  /**
   * Must be called when a socket has written these bytes and everything before them. The buffer of
   * a copy becomes free once its last byte has been written.
   */
  static written(parts: readonly Uint8Array[]): void {
    for (const { buffer } of ReusedBuffers.endsOf(parts)) {
      const pool = pools.get(buffer);
      pools.delete(buffer);
      if (pool !== undefined && pool.#free.length < FREE_MAX) {
        pool.#free.push(new Uint8Array(buffer));
      }
    }
  }
}
