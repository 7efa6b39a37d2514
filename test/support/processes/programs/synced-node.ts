/** Runs the command, and maintains a copy of its data directory that contains only synced data. */
import { main } from "../../../../src/cli/main.ts";
import { nodeDisk } from "../../../../src/lib/disk/node-disk.ts";
import { withSyncedCopy } from "../../disk/synced-copy.ts";

const args = process.argv.slice(2);
Object.assign(
  nodeDisk,
  withSyncedCopy({ ...nodeDisk }, args[args.indexOf("--data-dir") + 1] ?? ""),
);
await main(args);
