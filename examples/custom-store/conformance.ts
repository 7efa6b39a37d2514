/**
 * Runs the drivers' conformance suite on the store. README.md lists what the suite does not cover.
 *
 *     npx tsx examples/custom-store/conformance.ts
 */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { storeDriver } from "tsoracle";
import { driverConformance } from "tsoracle/testing";
import { directoryStore } from "./directory-store.ts";

const tests = driverConformance(async () => {
  const directory = await mkdtemp(`${tmpdir()}/store-`);
  let driver = storeDriver(await directoryStore(directory));
  return {
    driver,
    async reopen() {
      await driver.close();
      driver = storeDriver(await directoryStore(directory));
      return driver;
    },
    cleanUp: () => rm(directory, { recursive: true }),
  };
});
for (const { name, needs, run } of tests) {
  if (needs !== "depose") test(name, { timeout: 30_000 }, run);
}
