#!/usr/bin/env node
import { existsSync } from "node:fs";

if (existsSync(new URL("../dist/cli/main.js", import.meta.url))) {
  const { main } = await import("../dist/cli/main.js");
  await main(process.argv.slice(2));
} else {
  // This import is lazy because a container image may contain only bin/ and dist/.
  const { howToBuild } = await import("../cjs/how-to-build.cjs");
  process.stderr.write(`error: ${howToBuild()}\n`);
  process.exitCode = 1;
}
