/** Reloads renewed certificates and passwords while a server runs, and warns before a certificate expires. */

import { decodeText } from "../base/encoding/text-file.ts";
import type { Logger } from "../base/logger.ts";
import { DAY_MS } from "../platform/format.ts";
import { findFirstToExpire } from "./expiry.ts";
import { WatchedFiles, type WatchedFilesOptions } from "./watched-files.ts";

/** How often the files are checked for changes, in ms. */
const CHECK_MS = 10_000;
const WARNING_DAYS = 7;

/** The prefix of the log events. */
type RenewalKind = "access" | "etcd-password" | "etcd-tls" | "peer-tls" | "tls";

export interface Renewal extends Pick<WatchedFilesOptions, "files"> {
  /** The path of the certificate, if one of `files` is a certificate. */
  readonly cert?: string | undefined;
  /** Uses the changed files for new connections. Throws if they cannot be used. */
  readonly use: WatchedFilesOptions["onChange"];
  readonly logger: Logger;
  /** The field of `<kind>-renewed` that has the path of `cert`, or else of the first file. */
  readonly option: string;
  readonly renewed: string;
  readonly refused: string;
}

/** The credentials that this process is using, with their files. */
const inUse = new Set<{ readonly path: string; readonly files: WatchedFiles }>();

/** Reloads the credentials immediately and logs the result. Only the command calls this, on SIGHUP. */
export async function reloadCertificates(logger: Logger): Promise<void> {
  const checks = await Promise.all(
    [...inUse].map(async ({ path, files }) => ({ path, check: await files.checkAgain() })),
  );
  const pathsOf = (type: "changed" | "unchanged"): readonly string[] =>
    checks.flatMap(({ path, check }) => (check.type === type ? path : []));
  const refused = checks.flatMap(({ path, check }) =>
    check.type === "problem" ? { path, details: check.details } : [],
  );
  const fields = { event: "reload", renewed: pathsOf("changed"), unchanged: pathsOf("unchanged") };
  if (refused.length > 0) {
    logger.warn(
      { ...fields, refused },
      "SIGHUP: reloaded the credentials; some cannot be used, so the server keeps their previous versions",
    );
  } else if (checks.length > 0) {
    logger.info(fields, "SIGHUP: reloaded the credentials");
  } else {
    logger.info(
      fields,
      "SIGHUP: no certificates to reload; the server keeps running (send SIGTERM to stop it)",
    );
  }
}

/** Starts watching for renewed files and for expiry. Returns a function that stops both. */
export function watchRenewals(kind: RenewalKind, renewal: Renewal): () => void {
  const { files, cert, use, logger, option, renewed, refused } = renewal;
  const [path = ""] = cert === undefined ? files.keys() : [cert];
  let current = files;
  const watched = new WatchedFiles({
    name: kind,
    files,
    everyMs: CHECK_MS,
    onChange: (contentsOf) => {
      use(contentsOf);
      current = new Map([...files.keys()].map((each) => [each, contentsOf(each)]));
      logger.info({ event: `${kind}-renewed`, [option]: path }, renewed);
    },
    onProblem: (details) =>
      logger.warn({ event: `${kind}-renewal-failed`, details }, `${refused}: ${details}`),
  });
  const used = { path, files: watched };
  inUse.add(used);
  const warnOfExpiry = (): void => {
    for (const [path, contents] of current) {
      const warning = expiryWarning(path, contents, Date.now());
      if (warning !== undefined) logger.warn({ event: "certificate-expires", path }, warning);
    }
  };
  warnOfExpiry();
  const timer = setInterval(warnOfExpiry, DAY_MS).unref();
  return () => {
    inUse.delete(used);
    watched.stop();
    clearInterval(timer);
  };
}

/**
 * Returns `undefined` unless a certificate in `contents` expires within `WARNING_DAYS`.
 * @param contents a file that is in use, and is therefore valid text
 */
export function expiryWarning(
  path: string,
  contents: Uint8Array,
  nowMs: number,
): string | undefined {
  const validTo = findFirstToExpire(decodeText(path, contents))?.validTo;
  if (validTo === undefined) return undefined;
  const left = (Date.parse(validTo) - nowMs) / DAY_MS;
  if (left > WARNING_DAYS) return undefined;
  if (left <= 0) return `${path} has expired: ${validTo}`;
  const whole = Math.floor(left);
  return `${path} expires in ${whole} day${whole === 1 ? "" : "s"}: ${validTo}`;
}
