// Loaded into the command by `--import`. It stalls the real code at a failpoint at the test's
// request, and reports when that failpoint is reached.
import { armFailures } from "../../../../dist/testing/failpoints/arm.js";

/** @type {Map<string, import("../../../../src/testing/failpoints/arm.ts").ArmedFailures>} */
const stalls = new Map();

process.on("message", (message) => {
  const [verb, site = ""] = String(message).split(" ");
  if (verb === "stall" || verb === "drop") {
    stalls.set(
      site,
      armFailures(`${site}=${verb}`, { onFailure: () => process.send?.(`reached ${site}`) }),
    );
  } else {
    stalls.get(site)?.disarm();
  }
  process.send?.(`done ${message}`);
});
process.channel?.unref(); // The IPC channel must not keep the process alive.
