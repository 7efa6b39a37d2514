// Loaded into the command by `--import`: stops the real code at a failpoint when the test says so,
// and tells when something stands there.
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
process.channel?.unref(); // the command ends as it would without a test
