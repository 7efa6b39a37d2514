import { messageOf } from "../../lib/base/errors.ts";
import type { NodeId } from "../../lib/base/ids.ts";
import type { ConsensusDriver } from "../../oracle/driver.ts";

/**
 * Returns why a command in `format` cannot be submitted now, or `undefined` if it can.
 * @param ability what the format lets a release do, such as "raise limits"
 */
export function findFormatObstacle(
  driver: ConsensusDriver,
  format: number,
  ability: string,
): string | undefined {
  if (driver.membersWithoutFormat === undefined) return `this driver cannot ${ability}`;
  let nodes: readonly NodeId[];
  try {
    nodes = driver.membersWithoutFormat(format);
  } catch (error) {
    return `the driver failed: ${messageOf(error)}`; // a custom log may throw
  }
  if (nodes.length === 0) return undefined;
  return nodes.length === 1
    ? `node ${nodes[0]} cannot be reached, or runs a release that cannot ${ability}`
    : `nodes ${nodes.join(", ")} cannot be reached, or run a release that cannot ${ability}`;
}
