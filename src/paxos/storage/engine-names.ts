/** The engines that a user can choose. Parsing an option must not load them. */
export const DISK_ENGINES = ["wal", "rocksdb"] as const;

export type DiskEngine = (typeof DISK_ENGINES)[number];
