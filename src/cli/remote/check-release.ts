/** Refuses a server that is too old for a command to rely on. */
import { type ExitCode, ExitError } from "../../lib/base/exit-codes.ts";
import type { Findings, StatusResponse } from "../../lib/gen/tsoracle/node/v1/node.ts";

/**
 * Returns the findings in a server's status. A server that sends none looks healthy whatever is
 * wrong with it, and also ignores `InitSeqRequest.isInUse`.
 * @param server how the message names the server
 * @throws ExitError if the server sends no findings
 */
export function checkRelease(
  server: string,
  { findings, version }: StatusResponse,
  { exitCode, remedy }: { readonly exitCode: ExitCode; readonly remedy: string },
): Findings {
  if (findings !== undefined) return findings;
  throw new ExitError(
    exitCode,
    `${server} runs release ${version}, but this command needs 0.5.0 or later: ${remedy}`,
  );
}
