/** Keeps the module of `--app` from starting a node, which would ignore the server's options. */

import { invalidOption } from "../../lib/base/errors.ts";
import { shareRegistry } from "../../lib/platform/shared-registry.ts";

const state = shareRegistry("loading", { isLoading: false });

/** Runs `load`, and makes `checkMayStart` throw until it has settled. */
export async function loadWithoutStarting<T>(load: () => Promise<T>): Promise<T> {
  state.isLoading = true;
  try {
    return await load();
  } finally {
    state.isLoading = false;
  }
}

/** @throws OracleError TSO_INVALID_OPTION while the module of `--app` is loading */
export function checkMayStart(): void {
  if (!state.isLoading) return;
  throw invalidOption(
    "the module calls startNode, but the command starts the node: replace the call with export default defineApplication({ machines, start })",
  );
}
