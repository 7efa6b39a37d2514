/** Counts since the start, as the heartbeat log line reports them. */
export interface Counters {
  requests: number;
  timestampsIssued: number;
  sequenceValuesIssued: number;
  notLeader: number;
  transitions: number;
  fenceRetries: number;
  extensions: number;
  /**
   * Requests that waited for an extension of the window. It stays 0 while the window is extended
   * ahead of need.
   */
  waitedForExtension: number;
  /** Extensions that returned after their leadership had ended, or did not raise the high water. */
  extensionsIgnored: number;
  /** Sessions that this node closed to keep room for others. */
  sessionsEvicted: number;
}

export function zeroCounters(): Counters {
  return {
    requests: 0,
    timestampsIssued: 0,
    sequenceValuesIssued: 0,
    notLeader: 0,
    transitions: 0,
    fenceRetries: 0,
    extensions: 0,
    waitedForExtension: 0,
    extensionsIgnored: 0,
    sessionsEvicted: 0,
  };
}
