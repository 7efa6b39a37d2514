/**
 * Loads a user's module: that of `--app`, or that of `--machines`, with which an offline command
 * replays an application's log.
 */
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import type { Command } from "commander";
import type { ApplicationOptions } from "../../app/node/define-application.ts";
import { messageOf } from "../../lib/base/errors.ts";
import { ExitError, usageError } from "../../lib/base/exit-codes.ts";
import type { ReplayMachines } from "../../recovery/state/stopped-node.ts";
import { exitCodeOf } from "../io/exit-codes.ts";

export interface MachinesFlags {
  readonly machines?: string;
}

export function addMachinesOption(command: Command): Command {
  return command.option(
    "--machines <module>",
    "for an application whose log has compound entries or the inputs of commands: an ES module that exports the `machines` of startNode, and does not start a node",
  );
}

/** @throws ExitError with `EXIT.usage` if the module cannot be loaded or has no valid machines. */
export async function loadMachines({
  machines: path,
}: MachinesFlags): Promise<ReplayMachines | undefined> {
  if (path === undefined) return undefined;
  const { machines, replication } = await importFile(path).catch((error: unknown) => {
    throw usageError(`cannot load --machines ${path}: ${messageOf(error)}`);
  });
  if (typeof machines !== "object" || machines === null || "oracle" in machines) {
    throw usageError(
      `--machines ${path} must export the machines of startNode, as in: export const machines = { ledger }`,
    );
  }
  const { instantiate } = await import("../../app/node/open.ts");
  const instances = instantiate(machines, replication);
  for (const [name, machine] of Object.entries(instances.machines)) {
    if (typeof machine?.apply !== "function") {
      throw usageError(
        `${name} in --machines ${path} is not a machine, or was defined with another version of tsoracle: run the application's own command, with \`npx tsoracle\``,
      );
    }
  }
  const { guardReplay } = await import("../../app/process/heap-guard.ts");
  return guardReplay(instances);
}

/** @throws ExitError if the module cannot be loaded, or does not define an application. */
export async function loadApplication(path: string): Promise<ApplicationOptions> {
  if (path === "" || !existsSync(path)) {
    throw usageError(`--app is "${path}", but must be the path of a module (from ${resolve()})`);
  }
  const { ApplicationDefinition } = await import("../../app/node/define-application.ts");
  const { loadWithoutStarting } = await import("../../app/node/loading.ts");
  const module = await loadWithoutStarting(() => importFile(path)).catch((error: unknown) => {
    throw new ExitError(exitCodeOf(error), `cannot load --app ${path}: ${messageOf(error)}`);
  });
  // TypeScript's CommonJS output has the default export as a property of the module's value.
  const definition = module.default?.default ?? module.default;
  if (definition instanceof ApplicationDefinition) return definition.options;
  throw usageError(
    definition?.options?.machines === undefined
      ? `--app ${path} must end with: export default defineApplication({ machines, start })`
      : `--app ${path} uses another copy of tsoracle, with another version than this command: run the application's own node_modules/.bin/tsoracle`,
  );
}

function importFile(path: string) {
  return import(pathToFileURL(resolve(path)).href);
}
