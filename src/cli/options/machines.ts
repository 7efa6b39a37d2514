/** The `--machines` option, with which an offline command replays an application's log. */
import { resolve } from "node:path";
import { pathToFileURL } from "node:url";
import type { Command } from "commander";
import { messageOf } from "../../base/errors.ts";
import { usageError } from "../../base/exit-codes.ts";
import type { ReplayMachines } from "../../recovery/state/stopped-node.ts";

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
  const { machines } = await import(pathToFileURL(resolve(path)).href).catch((error: unknown) => {
    throw usageError(`cannot load --machines ${path}: ${messageOf(error)}`);
  });
  if (typeof machines !== "object" || machines === null || "oracle" in machines)
    throw usageError(
      `--machines ${path} must export the machines of startNode, as in: export const machines = { ledger }`,
    );
  const { instantiate } = await import("../../app/open.ts");
  const instances = instantiate(machines);
  for (const [name, machine] of Object.entries(instances.machines))
    if (typeof machine?.apply !== "function")
      throw usageError(
        `${name} in --machines ${path} is not a machine, or was defined with another installation of tsoracle: run the application's own command, with \`npx tsoracle\``,
      );
  const { guardReplay } = await import("../../app/host/heap-guard.ts");
  return guardReplay(instances);
}
