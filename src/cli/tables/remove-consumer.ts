/** `tsoracle tables remove-consumer`, which deletes a cursor that holds a machine's feed. */
import type { Command } from "commander";
import { EXIT, ExitError } from "../../lib/base/exit-codes.ts";
import { print } from "../io/print.ts";
import { addConnectionOptions, type ConnectionFlags } from "../remote/connection.ts";

const HELP = `
The changes that the consumer has not handled are no longer kept for it. The
command is refused while a node runs the consumer, and needs the right \`admin\`.

Example:
  tsoracle tables remove-consumer shop email`;

export function addRemoveConsumer(tables: Command): void {
  const command = tables
    .command("remove-consumer")
    .description("delete the cursor of a consumer that no node runs any more")
    .argument("<machine>", "name of the machine, which may be retired")
    .argument("<consumer>", "name of the consumer")
    .addHelpText("after", HELP)
    .action(removeConsumer);
  addConnectionOptions(command);
}

async function removeConsumer(
  machine: string,
  consumer: string,
  flags: ConnectionFlags,
): Promise<void> {
  const { withLeader } = await import("../remote/leader-calls.ts");
  const { createRepairError } = await import("./send-repair.ts");
  const request = { machine, consumer };
  const { result, failure } = await withLeader(flags, (calls) =>
    calls.value("removeConsumer", request),
  );
  if (failure !== undefined) throw createRepairError(failure, flags.endpoints);
  if (result === undefined) {
    throw new ExitError(EXIT.notApplied, "the server runs no application: check --endpoints");
  }
  if (!result.existed) {
    throw new ExitError(
      EXIT.notApplied,
      `machine ${machine} has no consumer ${consumer}: \`tsoracle status\` lists the names`,
    );
  }
  await print(flags, request, [`removed consumer ${consumer} of machine ${machine}`]);
}
