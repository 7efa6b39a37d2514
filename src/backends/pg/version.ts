import { warnOnce } from "../../lib/platform/warnings/warn-once.ts";

/**
 * Warns if `pg` is older than 8.11. The package reports no version, and a bundle has no
 * `package.json`, so the check looks for an export that 8.11.0 added. An older release is not
 * refused, because pnpm and Yarn have always allowed it, and it can work.
 */
export function checkPgVersion(pg: object): void {
  if ("escapeIdentifier" in pg) return;
  warnOnce(
    "TSO_UNSUPPORTED_CLIENT",
    "tsoracle supports pg 8.11 or later, but an earlier release is installed, with which connections may fail or hang: run `npm install pg@8`",
  );
}
