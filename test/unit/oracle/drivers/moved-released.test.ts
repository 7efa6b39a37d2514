/** An earlier build's record of a move, in format 1, keeps the old directory sealed. */
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { nodeDisk } from "../../../../src/lib/disk/node-disk.ts";
import { MOVED_TO, readMove, refuseMoved } from "../../../../src/oracle/drivers/moved.ts";

const directory = fileURLToPath(new URL("../../../fixtures/released/moved-1", import.meta.url));

test("a directory that the first build with moves has sealed stays sealed", async () => {
  expect(await readMove(nodeDisk, directory, MOVED_TO)).toEqual({
    clusterId: "0123456789abcdef0123456789abcdef",
    node: 1,
    from: "/var/lib/tsoracle/single",
    to: "/var/lib/tsoracle/node",
  });
  await expect(refuseMoved(nodeDisk, directory)).rejects.toThrow(
    /TSO_WRONG_FORMAT.*was moved to \/var\/lib\/tsoracle\/node, the directory of node 1/,
  );
});
