/** The status of a remote store, for monitoring. */
export interface StoreStatus {
  /** The type of store, such as `etcd`. */
  readonly kind: string;
  /** When the members were last checked, in ms since 1970. */
  readonly askedAtMs: number;
  readonly members: readonly StoreMember[];
  /** The current warnings, most urgent first. */
  readonly warnings: readonly StoreWarning[];
}

/** The status of one member of a remote store. Values that it does not report are `undefined`. */
export interface StoreMember {
  /** The member's address, as HOST:PORT. */
  readonly endpoint: string;
  /** The reason why the member is unreachable, or `undefined` if it is reachable. */
  readonly problem: string | undefined;
  /** The member's software version. */
  readonly version: string | undefined;
  /** Whether the member is the leader of the store's cluster. */
  readonly leads: boolean | undefined;
  readonly sizeBytes: number | undefined;
  /** The part of `sizeBytes` that contains data. The rest is free for reuse. */
  readonly usedBytes: number | undefined;
  readonly quotaBytes: number | undefined;
  /** Whether `quotaBytes` is an assumed default, because the member does not report its quota. */
  readonly isQuotaAssumed: boolean;
  /** The active alarms, by the store's names for them, such as `NOSPACE`. */
  readonly alarms: readonly string[];
}

/** A problem with a remote store, and advice on how to fix it. */
export interface StoreWarning {
  /**
   * `urgent` means that the store is not working or is about to fail. `note` means that nothing is
   * wrong, but something cannot be monitored.
   */
  readonly severity: "urgent" | "warning" | "note";
  /** A short identifier for the kind of problem. There is at most one warning of each kind. */
  readonly about: string;
  /** The endpoints of the affected members. Empty if the warning concerns the entire store. */
  readonly members: readonly string[];
  /** A description of the problem, with its values, as one sentence without a full stop. */
  readonly problem: string;
  readonly advice: string;
}
