/**
 * Memory for what stays. V8 collects the whole heap each time some megabytes of ordinary buffers
 * were made, even if all of them are still in use. Shared ones do not count, although nobody shares
 * these. An unused one is freed all the same.
 */
export function lastingMemory(bytes: number): SharedArrayBuffer {
  return new SharedArrayBuffer(bytes);
}
