/**
 * `tsoracle list-config`: prints a configuration file as lines of `KEY=VALUE`. It is hidden, because
 * it exists for the container's entrypoint, which must read the file exactly as the server does.
 */
import { readFile } from "node:fs/promises";
import type { Command } from "commander";
import { print } from "../io/print.ts";
import { describeType, readConfigFile } from "../options/config.ts";

export function addListConfig(program: Command): void {
  program
    .command("list-config", { hidden: true })
    .argument("<file>")
    .action(async (file: string) => {
      const entries = Object.entries(await readConfigFile(file, readFile));
      const lines = entries.map(
        ([key, value]) => `${key}=${typeof value === "object" ? describeType(value) : value}`,
      );
      await print({}, {}, lines);
    });
}
