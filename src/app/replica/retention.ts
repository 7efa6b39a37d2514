/** The retention of a feed that declares none, or that exists only for an archive. */

/**
 * The feeds of all machines share a sixteenth of the state, which leaves them room to grow for a
 * consumer. The maximum covers the restart of a node that keeps an archive.
 */
const RETENTION = { minBytes: 1_024, maxBytes: 16 * 1024 * 1024, share: 1 / 16 };

/** Returns the retention for each of a number of machines, in bytes. */
export function chooseRetention(maxStateBytes: number, machines: number): number {
  const bytes = Math.floor((RETENTION.share * maxStateBytes) / machines);
  return Math.max(RETENTION.minBytes, Math.min(RETENTION.maxBytes, bytes));
}
