/** Reads the hard memory limit of this process's control group on Linux. */
import { readFileSync } from "node:fs";

/** An amount of memory that the process cannot exceed. */
export interface MemoryLimit {
  readonly bytes: number;
  /** The origin of the limit, as a noun phrase for messages. */
  readonly source: string;
}

/** Returns the text of a file, or undefined if it is missing or may not be read. */
type ReadText = (path: string) => string | undefined;

const ROOT = "/sys/fs/cgroup";

/**
 * Returns the lowest hard limit of the group and its ancestors, or undefined if none can be read.
 * `process.constrainedMemory` ignores the ancestors, and also counts soft limits, which a process
 * may exceed.
 */
export function readCgroupLimit(read: ReadText = readText): MemoryLimit | undefined {
  const limits = listLimitFiles(read("/proc/self/cgroup") ?? "").flatMap((path) => {
    const value = /^(?:hierarchical_memory_limit )?(\d+|max)$/m.exec(read(path) ?? "")?.[1];
    if (value === undefined) return [];
    const bytes = value === "max" ? Number.POSITIVE_INFINITY : Number(value);
    return [{ bytes, source: `the container's limit in ${path}` }];
  });
  return limits.find((limit) => limits.every((other) => limit.bytes <= other.bytes));
}

/**
 * Lists the files that can contain a limit. `membership` has one line of the form
 * `ID:CONTROLLERS:PATH` for each hierarchy.
 */
function listLimitFiles(membership: string): readonly string[] {
  const v1 = /^\d+:(?:[^:\n]*,)?memory(?:,[^:\n]*)?:(.*)$/m.exec(membership)?.[1];
  if (v1 !== undefined) {
    // Only memory.stat shows the limit of an ancestor that is not mounted in the container.
    return listGroups(`${ROOT}/memory`, v1).flatMap((group) => [
      `${group}/memory.limit_in_bytes`,
      `${group}/memory.stat`,
    ]);
  }
  const v2 = /^0::(.*)$/m.exec(membership)?.[1];
  return v2 === undefined ? [] : listGroups(ROOT, v2).map((group) => `${group}/memory.max`);
}

/**
 * Lists a group and its ancestors, from the mount point downwards. A container may have its own
 * group mounted there.
 */
function listGroups(mount: string, path: string): readonly string[] {
  const names = path.split("/").filter((name) => name !== "");
  // The group is outside the process's namespace, so the mounted groups do not limit it.
  if (names.includes("..")) return [];
  return [mount, ...names.map((_, at) => [mount, ...names.slice(0, at + 1)].join("/"))];
}

function readText(path: string): string | undefined {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return undefined;
  }
}
