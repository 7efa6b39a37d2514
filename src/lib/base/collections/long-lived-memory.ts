/**
 * Allocates long-lived memory. V8 runs a full garbage collection after every few megabytes of
 * ordinary buffer allocations, even if all of the buffers are still in use. Shared buffers do not
 * count towards that threshold, so one is used although it is never shared. It is still freed when
 * it becomes unreachable.
 */
export function allocateLongLived(bytes: number): SharedArrayBuffer {
  return new SharedArrayBuffer(bytes);
}
