/**
 * Recognises Rust tsoracle command lines that this command cannot run unchanged, and suggests the
 * equivalent command line.
 */

import { quoteForShell } from "../../lib/base/shell.ts";

/** Maps each flag to its value, or to `undefined` if it has no value. */
type Flags = ReadonlyMap<string, string | undefined>;

/** The admin commands of Rust tsoracle connect to its `--admin-listen` port. */
const ADMIN_PORT = "With --endpoint, specify the client port, not the admin port";

/**
 * Returns an explanation followed by the equivalent command line, or `undefined` if `args` need no
 * translation.
 */
export function suggestEquivalent(args: readonly string[]): string | undefined {
  const found = translate(args);
  return found !== undefined && args[0] === "admin" ? `${found}\n${ADMIN_PORT}` : found;
}

function translate(args: readonly string[]): string | undefined {
  const firstFlag = args.findIndex((each) => each.startsWith("-"));
  const words = firstFlag === -1 ? args : args.slice(0, firstFlag);
  const flags = parseFlags(args.slice(words.length));
  if (flags.has("--help") || flags.has("-h")) return undefined;
  const command = words.join(" ");
  switch (command) {
    case "serve openraft":
      return translateOpenraft(flags);
    case "export file":
      if (!flags.has("--state-dir")) return undefined;
      return formatSuggestion("export writes the state to a file", "export oracle.export", [
        ["--data-dir", flags.get("--state-dir")],
      ]);
    case "admin add-learner":
      if (!flags.has("--raft-addr")) return undefined;
      return formatSuggestion(
        "add-learner takes the peer address of a node that was started with `--join wait`",
        `${command} ${quoteForShell(flags.get("--raft-addr") ?? "HOST:PORT")}`,
        without(flags, ["--id", "--raft-addr", "--service-endpoint", "--admin-endpoint"]),
      );
    case "admin promote":
    case "admin remove":
      if (!flags.has("--id")) return undefined;
      return formatSuggestion(
        "the member ID is a positional argument",
        `${command} ${quoteForShell(flags.get("--id") ?? "ID")}`,
        without(flags, ["--id"]),
      );
    case "admin members":
      if (!flags.has("--capabilities")) return undefined;
      return formatSuggestion(
        "a separate command lists the formats that each member supports",
        "admin capabilities",
        without(flags, ["--capabilities"]),
      );
    case "admin activate-format":
      return formatSuggestion(
        "a format is activated automatically once all members support it; to see the supported formats, run",
        "admin capabilities",
        without(flags, ["--target"]),
      );
    default:
      return undefined;
  }
}

/** The flags of `serve openraft` that have no equivalent in `serve paxos`. */
const WITHOUT_COUNTERPART = [
  "--heartbeat-ms",
  "--election-min-ms",
  "--election-max-ms",
  "--admin-tls-cert",
  "--admin-tls-key",
  "--admin-tls-ca",
];
const TRANSLATED = ["--id", "--raft-addr", "--raft-dir", "--bootstrap", "--members"];

function translateOpenraft(flags: Flags): string {
  const id = flags.get("--id") ?? "ID";
  const members = (flags.get("--members") ?? "").split(",").flatMap((member) => {
    const [node = "", addresses = ""] = member.split("=");
    const [peer, client] = addresses.replaceAll(/https?:\/\//g, "").split("/");
    return peer === undefined || client === undefined ? [] : [{ node, peer, client }];
  });
  const formatList = (address: "peer" | "client"): string =>
    members.length === 0
      ? "LIST"
      : members.map((each) => `${each.node}=${each[address]}`).join(",");
  const listens = flags.get("--raft-addr");
  const isListed = members.some(({ node, peer }) => node === id && peer === listens);
  const directory = flags.get("--raft-dir");
  const omitted = WITHOUT_COUNTERPART.filter((each) => flags.has(each));
  const command = formatSuggestion(
    "this package uses its own replicated log instead of openraft",
    "serve paxos",
    [
      ["--node-id", id],
      ["--peers", formatList("peer")],
      ["--tso-peers", formatList("client")],
      ["--data-dir", directory === undefined ? "DIR" : `${directory.replace(/\/+$/, "")}-paxos`],
      ...(listens === undefined || isListed ? [] : [["--peer-listen", listens] as const]),
      ...(members.length === 1 ? [["--init", undefined] as const] : []),
      ...without(flags, [...TRANSLATED, ...WITHOUT_COUNTERPART]),
    ],
  );
  return [
    command,
    ...(members.length === 0
      ? ["LIST: 1=HOST:PORT,2=HOST:PORT,3=HOST:PORT, as on the node with --bootstrap"]
      : []),
    ...(omitted.length === 0
      ? []
      : [`Omitted because they have no equivalent: ${omitted.join(", ")}`]),
    "The new cluster starts every sequence at 0. To continue from the old cluster, migrate its state with `tsoracle takeover` before any client uses the new one",
  ].join("\n");
}

function formatSuggestion(
  why: string,
  command: string,
  flags: Iterable<readonly [string, string | undefined]>,
): string {
  const options = Array.from(flags, ([flag, value]) =>
    (value === undefined ? [flag] : [flag, value]).map(quoteForShell).join(" "),
  );
  return `${why}:\n  ${["tsoracle", command, ...options].join(" ")}`;
}

function without(flags: Flags, names: readonly string[]): Flags {
  return new Map([...flags].filter(([flag]) => !names.includes(flag)));
}

function parseFlags(args: readonly string[]): Flags {
  const flags = new Map<string, string | undefined>();
  for (const [index, arg] of args.entries()) {
    if (!arg.startsWith("-")) continue;
    const [, flag = arg, value] = /^(--[^=]+)=(.*)$/s.exec(arg) ?? [];
    const next = args[index + 1];
    flags.set(flag, value ?? (next?.startsWith("-") ? undefined : next));
  }
  return flags;
}
