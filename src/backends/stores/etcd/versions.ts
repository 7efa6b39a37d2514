/** The known bugs of etcd releases, and detection of a member's version. */
import { request } from "node:http";
import { formatHostPort } from "../../../lib/base/host-port.ts";
import { type DialOptions, dial } from "../../../lib/net/dial.ts";

export type Version = readonly [major: number, minor: number, patch: number];

/** For each minor release, the first patch release in which linearizable reads are never stale. */
const READS_FIXED_IN: Readonly<Record<string, number>> = { "3.4": 42, "3.5": 28, "3.6": 9 };
const READS_FIXED_SINCE: Version = [3, 7, 0];

export function parseVersion(text: string): Version | undefined {
  const [, major, minor, patch] = /^(\d+)\.(\d+)\.(\d+)/.exec(text) ?? [];
  return patch === undefined ? undefined : [Number(major), Number(minor), Number(patch)];
}

/**
 * Whether a linearizable read sees every write that was acknowledged before it. Earlier releases
 * could miss writes after a member was paused or the leader changed.
 */
export function hasLinearizableReads(version: Version): boolean {
  const [major, minor, patch] = version;
  const fixedIn = READS_FIXED_IN[`${major}.${minor}`];
  return fixedIn === undefined ? !isBefore(version, READS_FIXED_SINCE) : patch >= fixedIn;
}

/** For each minor release, the first patch release that never revokes a lease prematurely. */
const LEASES_FIXED_IN: Readonly<Record<string, number>> = { "3.4": 31, "3.5": 13 };

/** Whether a lease stays valid while it is renewed. Earlier releases could revoke it anyway. */
export function hasReliableLeases([major, minor, patch]: Version): boolean {
  const fixedIn = LEASES_FIXED_IN[`${major}.${minor}`];
  return fixedIn === undefined ? major > 3 || (major === 3 && minor > 5) : patch >= fixedIn;
}

/** The recommended upgrade targets, one for each maintained minor release. */
export const RECOMMENDED_RELEASES: readonly string[] = Object.entries(READS_FIXED_IN).map(
  ([minor, patch]) => `${minor}.${patch}`,
);

/** etcd 3.5.0 to 3.5.2 could lose committed writes when a member crashed. */
export function losesWrites([major, minor, patch]: Version): boolean {
  return major === 3 && minor === 5 && patch <= 2;
}

function isBefore(a: Version, b: Version): boolean {
  const at = a.findIndex((part, index) => part !== b[index]);
  return at >= 0 && (a[at] ?? 0) < (b[at] ?? 0);
}

const RESPONSE_LENGTH_MAX = 10_000;

/**
 * Requests a member's version, which needs no authentication. Returns `undefined` on failure, as
 * with a member that uses `--listen-client-http-urls`. If that member also reports its status only
 * to root, its release stays unknown.
 */
export function fetchVersion(
  route: DialOptions,
  signal: AbortSignal,
): Promise<Version | undefined> {
  return new Promise((resolve) => {
    if (signal.aborted) return resolve(undefined);
    let text = "";
    const end = (): void => {
      cancel();
      resolve(parseVersion(/"etcdserver": *"([^"]*)"/.exec(text)?.[1] ?? ""));
    };
    signal.addEventListener("abort", end);
    let cancel = dial({ ...route, isHttp1: true }, (dialled) => {
      if (dialled.type === "failed") return end();
      const { socket } = dialled;
      cancel = () => socket.destroy();
      socket.on("error", end);
      const options = { path: "/version", headers: { host: formatHostPort(route) } };
      request({ ...options, createConnection: () => socket }, (response) => {
        response.on("error", end).on("end", end);
        response.on("data", (part: Buffer) => {
          text += part.toString("latin1");
          if (text.length > RESPONSE_LENGTH_MAX) end();
        });
      })
        .on("error", end)
        .end();
    });
  });
}
