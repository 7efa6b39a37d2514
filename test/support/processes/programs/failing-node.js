// Loaded into the command by `--import`: arms failpoints when the parent says so, and writes to
// stderr what happened, also just before the process dies of it.
import { writeSync } from "node:fs";
import { armFailpoint } from "../../../../dist/base/failpoints.js";
import { Journal } from "../../../../dist/disk/journal-writer.js";
import { PaxosNode } from "../../../../dist/index.js";
import { OracleServer } from "../../../../dist/server/index.js";
import { armFailures } from "../../../../dist/testing/failpoints/arm.js";

/** @type {import("../../../../src/testing/failpoints/arm.ts").ArmedFailures | undefined} */
let armed;
let stopWaiting = () => {};
let isRolling = false;

// The command has no options for these: a snapshot is taken every 100,000 entries, and a segment is
// full at 32 MiB.
const { start } = PaxosNode;
PaxosNode.start = (options) =>
  start.call(PaxosNode, { ...options, core: { ...options.core, snapshotEntries: 400 } });
const { append } = Journal.prototype;
Journal.prototype.append = function (content, options) {
  const roll = isRolling || options?.roll === true;
  isRolling = false;
  return append.call(this, content, { ...options, roll });
};

// Clocks differ: a node that takes over must not rely on its own. Leases last by a clock that the
// server is given, so where this is empty it keeps its own two.
const { FAILPOINTS_AT_START: atStart, CLOCK_BEHIND_MS: behindMs = "0" } = process.env;
const { start: serve } = OracleServer;
if (behindMs !== "") {
  OracleServer.start = (options) =>
    serve.call(OracleServer, { ...options, clock: () => Date.now() - Number(behindMs) });
}

if (atStart !== undefined) arm(JSON.parse(atStart));

process.on("message", (/** @type {import("./failing-node.ts").NodeOrder} */ order) => {
  if (order.type === "arm") arm(order);
  if (order.type === "release") armed?.release();
  if (order.type === "disarm") disarm();
  say({ failpoints: order.type });
});
process.channel?.unref(); // the command ends as it would without a test

/** @param {import("./failing-node.ts").ArmOrder} order */
function arm({ failures, seed, after, rolls = false }) {
  disarm();
  const begin = () => {
    isRolling = rolls;
    const now = armFailures(failures, {
      seed,
      onFailure: ({ site, action }) =>
        say({ failpoints: "happened", site, action, reached: now.reached.get(site) }),
    });
    armed = now;
  };
  if (after === undefined) return begin();
  stopWaiting = armFailpoint(after, () => {
    stopWaiting();
    begin();
  });
}

function disarm() {
  stopWaiting();
  armed?.disarm();
  const counts = [...(armed?.reached ?? [])].map(([site, reached]) => ({
    site,
    reached,
    happened: armed?.happened.get(site) ?? 0,
  }));
  armed = undefined;
  stopWaiting = () => {};
  if (counts.length > 0) say({ failpoints: "counted", counts });
}

/** Synchronously: the process may be gone before anything else can leave it. */
function say(told) {
  writeSync(2, `${JSON.stringify({ time: new Date().toISOString(), ...told })}\n`);
}
