/**
 * Command lines of tsoracle in Rust that this command cannot run as they are, with those that do
 * the same here.
 */

import { quoteForShell } from "../io/print.ts";

/** The value of each flag that was given, and `undefined` for one without a value. */
type Flags = ReadonlyMap<string, string | undefined>;

/** The original's commands ask the port of its `--admin-listen`. */
const ADMIN_PORT = "With --endpoint, name the port for clients, not the one for administrators";

/** A sentence, and the command line in a line of its own; `undefined` if `args` are not such. */
export function commandInstead(args: readonly string[]): string | undefined {
  const found = translated(args);
  return found !== undefined && args[0] === "admin" ? `${found}\n${ADMIN_PORT}` : found;
}

function translated(args: readonly string[]): string | undefined {
  const firstFlag = args.findIndex((each) => each.startsWith("-"));
  const words = firstFlag === -1 ? args : args.slice(0, firstFlag);
  const flags = flagsOf(args.slice(words.length));
  if (flags.has("--help") || flags.has("-h")) return undefined;
  const command = words.join(" ");
  switch (command) {
    case "serve openraft":
      return openraft(flags);
    case "export file":
      if (!flags.has("--state-dir")) return undefined;
      return instead("a state is exported to a file", "export oracle.export", [
        ["--data-dir", flags.get("--state-dir")],
      ]);
    case "admin add-learner":
      if (!flags.has("--raft-addr")) return undefined;
      return instead(
        "a node that was started with `--join wait` is named by its address",
        `${command} ${quoteForShell(flags.get("--raft-addr") ?? "HOST:PORT")}`,
        without(flags, ["--id", "--raft-addr", "--service-endpoint", "--admin-endpoint"]),
      );
    case "admin promote":
    case "admin remove":
      if (!flags.has("--id")) return undefined;
      return instead(
        "the member is an argument",
        `${command} ${quoteForShell(flags.get("--id") ?? "ID")}`,
        without(flags, ["--id"]),
      );
    case "admin activate-format":
      return instead(
        "a format is used as soon as all members read it; this shows which they read",
        "admin capabilities",
        without(flags, ["--target"]),
      );
    default:
      return undefined;
  }
}

/** Flags of `serve openraft` that `serve paxos` does not have, under any name. */
const WITHOUT_COUNTERPART = [
  "--heartbeat-ms",
  "--election-min-ms",
  "--election-max-ms",
  "--admin-tls-cert",
  "--admin-tls-key",
  "--admin-tls-ca",
];
const TRANSLATED = ["--id", "--raft-addr", "--raft-dir", "--bootstrap", "--members"];

function openraft(flags: Flags): string {
  const id = flags.get("--id") ?? "ID";
  const members = (flags.get("--members") ?? "").split(",").flatMap((member) => {
    const [node = "", addresses = ""] = member.split("=");
    const [peer, client] = addresses.replaceAll(/https?:\/\//g, "").split("/");
    return peer === undefined || client === undefined ? [] : [{ node, peer, client }];
  });
  const listOf = (address: "peer" | "client"): string =>
    members.length === 0
      ? "LIST"
      : members.map((each) => `${each.node}=${each[address]}`).join(",");
  const listens = flags.get("--raft-addr");
  const isListed = members.some(({ node, peer }) => node === id && peer === listens);
  const directory = flags.get("--raft-dir");
  const leftOut = WITHOUT_COUNTERPART.filter((each) => flags.has(each));
  const command = instead("this package has a replicated log of its own", "serve paxos", [
    ["--node-id", id],
    ["--peers", listOf("peer")],
    ["--tso-peers", listOf("client")],
    ["--data-dir", directory === undefined ? "DIR" : `${directory.replace(/\/+$/, "")}-paxos`],
    ...(listens === undefined || isListed ? [] : [["--peer-listen", listens] as const]),
    ...(members.length === 1 ? [["--init", undefined] as const] : []),
    ...without(flags, [...TRANSLATED, ...WITHOUT_COUNTERPART]),
  ]);
  return [
    command,
    ...(members.length === 0
      ? ["LIST: 1=HOST:PORT,2=HOST:PORT,3=HOST:PORT, as on the node with --bootstrap"]
      : []),
    ...(leftOut.length === 0
      ? []
      : [`Left out, since nothing here is like it: ${leftOut.join(", ")}`]),
    "The new cluster begins at 0. It goes on after the old one with `tsoracle takeover`, before clients use it",
  ].join("\n");
}

function instead(
  why: string,
  command: string,
  flags: Iterable<readonly [string, string | undefined]>,
): string {
  const options = Array.from(flags, ([flag, value]) =>
    value === undefined ? flag : `${flag} ${quoteForShell(value)}`,
  );
  return `${why}:\n  ${["tsoracle", command, ...options].join(" ")}`;
}

function without(flags: Flags, names: readonly string[]): Flags {
  return new Map([...flags].filter(([flag]) => !names.includes(flag)));
}

function flagsOf(args: readonly string[]): Flags {
  const flags = new Map<string, string | undefined>();
  for (const [index, arg] of args.entries()) {
    if (!arg.startsWith("-")) continue;
    const [, flag = arg, value] = /^(--[^=]+)=(.*)$/s.exec(arg) ?? [];
    const next = args[index + 1];
    flags.set(flag, value ?? (next?.startsWith("-") ? undefined : next));
  }
  return flags;
}
