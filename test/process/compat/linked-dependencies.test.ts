/** The command runs if its dependencies are symbolic links, as pnpm installs them. */
import { cpSync, mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, expect, test } from "vitest";
import { runInstead } from "../../support/processes/released-build.ts";
import { Processes } from "../../support/processes/server-process.ts";

const ROOT = fileURLToPath(new URL("../../../", import.meta.url));

const processes = new Processes();
afterAll(() => processes.end());

test("a server whose standard error is not a file loads its metrics library", async () => {
  const copy = processes.directory();
  const filter = (path: string): boolean => !/\.(map|d\.ts)$/.test(path);
  for (const name of ["package.json", "bin", "dist", "proto"]) {
    cpSync(join(ROOT, name), join(copy, name), { recursive: true, filter });
  }
  const { dependencies } = JSON.parse(readFileSync(join(ROOT, "package.json"), "utf8"));
  for (const name of Object.keys(dependencies)) {
    const link = join(copy, "node_modules", name);
    mkdirSync(dirname(link), { recursive: true });
    symlinkSync(join(ROOT, "node_modules", name), link);
  }
  const server = await processes.serve(join(copy, "data"), ["--metrics-listen", "127.0.0.1:0"], {
    env: { TSORACLE_NO_METRICS: "false" },
    wrapper: runInstead(join(copy, "bin/tsoracle.js")),
  });
  expect(await server.logged("metrics")).toHaveProperty("address");
});
