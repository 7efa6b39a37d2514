// Loaded into the command by `--import`. It arms failpoints at the parent's request, and reports
// each failure on stderr, including one that kills the process.
import { writeSync } from "node:fs";
import { PaxosNode } from "../../../../dist/index.js";
import { armFailpoint } from "../../../../dist/lib/base/failpoints.js";
import { Journal } from "../../../../dist/lib/disk/journal-writer.js";
import { OracleServer } from "../../../../dist/server/index.js";
import { armFailures } from "../../../../dist/testing/failpoints/arm.js";

/** @type {import("../../../../src/testing/failpoints/arm.ts").ArmedFailures | undefined} */
let armed;
let stopWaiting = () => {};
let isRolling = false;

// The command has no flags for the snapshot interval (100,000 entries) or the segment size (32
// MiB), so these patches make snapshots and new segments happen sooner.
const { start } = PaxosNode;
PaxosNode.start = (options) =>
  start.call(PaxosNode, { ...options, core: { ...options.core, snapshotEntries: 400 } });
const { append } = Journal.prototype;
Journal.prototype.append = function (content, options) {
  const roll = isRolling || options?.roll === true;
  isRolling = false;
  return append.call(this, content, { ...options, roll });
};

// The clocks are skewed to test that a new leader does not rely on its own. A custom clock also
// times leases, so an empty CLOCK_BEHIND_MS leaves the server its wall and monotonic clocks.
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
process.channel?.unref(); // The IPC channel must not keep the process alive.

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

/** Writes synchronously, because the process may die before an asynchronous write completes. */
function say(told) {
  writeSync(2, `${JSON.stringify({ time: new Date().toISOString(), ...told })}\n`);
}
