/**
 * `tsoracle list-config`: prints a configuration file as lines of `KEY=VALUE`, without secrets. It
 * is hidden, because it exists for the container's entrypoint, which must read the file exactly as
 * the server does.
 */
import { readFile } from "node:fs/promises";
import type { Command } from "commander";
import { hideInValue } from "../../lib/base/secrets.ts";
import { print } from "../io/print.ts";
import { describeType, readConfigFile } from "../options/config.ts";

export function addListConfig(program: Command): void {
  program
    .command("list-config", { hidden: true })
    .argument("<file>")
    .action(async (file: string) => {
      const entries = Object.entries(await readConfigFile(file, readFile));
      const lines = entries.map(([key, value]) => `${key}=${formatValue(key, value)}`);
      await print({}, {}, lines);
    });
}

function formatValue(key: string, value: unknown): string {
  if (typeof value === "object") return describeType(value);
  const text = String(value);
  if (typeof value === "boolean" || text === "") return text;
  if (/password|token|secret|key$/i.test(key)) return "***";
  // The entrypoint passes directories on, so they must stay exact.
  const isDirectory = /-dir$|^move-from$/.test(key) && !text.includes("://");
  return isDirectory ? text : hideInValue(text);
}
