/**
 * How commands connect to a server: the options for this, and calls to the leader or to a given
 * node.
 */
import { type Command, Option } from "commander";
import { OracleError } from "../../base/errors.ts";
import { type ClientOptions, OracleClient } from "../../client/index.ts";
import { LeaderHint } from "../../gen/tsoracle/v1/tso.ts";
import { statusName } from "../../grpc/core/status.ts";
import type { MethodCodec } from "../../grpc/method-codec.ts";
import { type ClientSecurity, clientSecurity } from "../../net/tls.ts";
import {
  CliError,
  EXIT,
  type ExitCode,
  exitCodeOfCall,
  exitCodeOfStatus,
  usageError,
} from "../io/exit-codes.ts";
import { option } from "../options/config.ts";
import { checkPair, readPem } from "../options/tls.ts";
import { parseAddress, parseDurationBetween } from "../options/values.ts";
import { NodeCaller, type NodeReply } from "./node-caller.ts";

export interface ConnectionFlags {
  /** HOST:PORT, without a scheme. */
  readonly endpoints: readonly string[];
  /** Set by an endpoint with `https://`: TLS even where no file is given for it. */
  readonly tls?: boolean;
  readonly timeout: number;
  readonly clientTlsCa?: string;
  readonly clientTlsCert?: string;
  readonly clientTlsKey?: string;
  readonly json?: boolean;
}

const DEFAULT_ENDPOINTS: readonly string[] = ["127.0.0.1:50551"];
const ENDPOINTS =
  "HOST:PORT of one or more nodes of a cluster, separated by commas or given repeatedly";

function endpointsOption(): Option {
  return option("--endpoint, --endpoints <list>", ENDPOINTS).default(
    DEFAULT_ENDPOINTS,
    DEFAULT_ENDPOINTS.join(","),
  );
}

/**
 * Adds the options of every command that talks to a server. `from`: the endpoints are those of
 * another cluster, `--from`, and must be given.
 */
export function addConnectionOptions(
  command: Command,
  { from = false }: { readonly from?: boolean } = {},
): Command {
  const endpoints = (from ? new Option("--from <list>", ENDPOINTS) : endpointsOption()).argParser(
    parseEndpoints,
  );
  endpoints.attributeName = () => "endpoints";
  return command
    .addOption(endpoints.makeOptionMandatory(from))
    .addOption(
      option("--timeout <time>", "time limit of a call, retries included")
        .argParser(parseDurationBetween("1ms", "1h"))
        .default(5_000, "5s"),
    )
    .addOption(
      option("--client-tls-ca <file>", "PEM certificate authority of the server; turns TLS on"),
    )
    .addOption(option("--client-tls-cert <file>", "PEM certificate of this client"))
    .addOption(option("--client-tls-key <file>", "PEM private key of that certificate"))
    .option("--json", "print JSON; 64-bit numbers are strings")
    .hook("preAction", (_, command) => resolveSchemes(command));
}

/** Turns the schemes of the endpoints, which `parseEndpoints` has left, into the option `tls`. */
function resolveSchemes(command: Command): void {
  const { endpoints, clientTlsCa, clientTlsCert } = command.opts<ConnectionFlags>();
  const isSecure = endpoints.some((each) => each.startsWith("https:"));
  const plain = endpoints.find((each) => each.startsWith("http:"));
  if (plain !== undefined && (isSecure || clientTlsCa !== undefined || clientTlsCert !== undefined))
    throw usageError(
      `${plain} is without TLS, but other options turn TLS on: write https://, or leave them out`,
    );
  command.setOptionValueWithSource(
    "endpoints",
    endpoints.map((each) => each.replace(SCHEME, "")),
    command.getOptionValueSource("endpoints"),
  );
  command.setOptionValue("tls", isSecure);
}

const SCHEME = /^https?:\/\//;

/** `previous`: from earlier uses of the flag, or the default. */
function parseEndpoints(text: string, previous: readonly string[] | undefined): readonly string[] {
  const added = text.split(",").map((each) => {
    const [scheme = ""] = SCHEME.exec(each) ?? [];
    const address = each.slice(scheme.length);
    return scheme + parseAddress(scheme === "" ? address : address.replace(/\/$/, ""));
  });
  return previous === undefined || previous === DEFAULT_ENDPOINTS ? added : [...previous, ...added];
}

/**
 * Runs `use` with a client of the cluster, which finds the leader, and closes the client.
 * @throws CliError with the exit code for the client's error.
 */
export async function withClient<T>(
  flags: ConnectionFlags,
  use: (client: OracleClient) => Promise<T>,
  options: Pick<ClientOptions, "callsMax"> = {},
): Promise<T> {
  const { endpoints, timeout } = flags;
  const tls = await readClientTls(flags);
  const client = OracleClient.connect(endpoints, { deadlineMs: timeout, tls, ...options });
  try {
    return await use(client);
  } catch (error) {
    throw error instanceof OracleError ? errorOfCall(error, endpoints) : error;
  } finally {
    await client.close();
  }
}

function errorOfCall(error: OracleError, endpoints: readonly string[]): CliError {
  const exitCode = exitCodeOfCall(error);
  const isNamed = endpoints.some((endpoint) => error.message.includes(endpoint.toLowerCase()));
  const where = isNamed ? "" : ` (endpoint ${endpoints.join(", ")})`;
  return new CliError(exitCode, `${error.message}${where}${outcomeHint(exitCode)}`);
}

interface NodeConnection {
  /**
   * Calls a method that changes no durable state.
   * @throws CliError with the exit code for the failure.
   */
  read<Request, Response>(
    method: MethodCodec<Request, Response>,
    request: Request,
  ): Promise<Response>;
  /**
   * Calls a method that changes durable state.
   * @throws CliError with the exit code for the failure: `EXIT.unknown` if the change may have been
   * made nevertheless.
   */
  change<Request, Response>(
    method: MethodCodec<Request, Response>,
    request: Request,
  ): Promise<Response>;
}

/**
 * Runs `use` with a connection to the leading node, for methods that `OracleClient` does not have.
 * It connects before it sends a request, so if the node cannot be reached, the request has
 * certainly not taken effect.
 */
export async function withNode<T>(
  flags: ConnectionFlags,
  use: (connection: NodeConnection) => Promise<T>,
): Promise<T> {
  const deadline = performance.now() + flags.timeout;
  const { endpoint, node } = await connectToLeader(flags);
  try {
    const call =
      (changes: boolean) =>
      async <Request, Response>(
        method: MethodCodec<Request, Response>,
        request: Request,
      ): Promise<Response> => {
        const reply = await node.call(method, request, deadline - performance.now());
        if (reply.type === "value") return reply.value;
        throw errorOf(reply, endpoint, changes);
      };
    return await use({ read: call(false), change: call(true) });
  } finally {
    node.close();
  }
}

export interface ConnectedNode {
  readonly endpoint: string;
  readonly node: NodeCaller;
}

/** @throws CliError with `EXIT.notApplied` if there is no leader, or no connection to it. */
export async function connectToLeader(flags: ConnectionFlags): Promise<ConnectedNode> {
  const endpoint = await leadingEndpoint(flags);
  const node = new NodeCaller(endpoint, await readSecurity(flags), flags.timeout);
  if ((await node.connect()).type === "ready") return { endpoint, node };
  node.close();
  throw new CliError(
    EXIT.notApplied,
    `cannot connect to ${endpoint}, so no request was sent. Is a server running there?`,
  );
}

/**
 * The node that grants a timestamp is the leader. A single endpoint is used as it is: if that node
 * does not lead, its response names the leader.
 */
async function leadingEndpoint(flags: ConnectionFlags): Promise<string> {
  const [first = "", ...others] = flags.endpoints;
  if (others.length === 0) return first;
  return withClient(flags, async (client) => {
    await client.getTs();
    return client.cachedLeader?.endpoint ?? first;
  });
}

/** The TLS settings of a call that is made without `OracleClient`. */
export async function readSecurity(flags: ConnectionFlags): Promise<ClientSecurity | undefined> {
  const tls = await readClientTls(flags);
  return tls === undefined ? undefined : clientSecurity(tls);
}

interface TlsFiles {
  readonly ca: Buffer | undefined;
  readonly cert: Buffer | undefined;
  readonly key: Buffer | undefined;
}

/** The files as they are, for a process that cannot be given a `ClientSecurity`. */
export async function readClientTls({
  tls = false,
  clientTlsCa,
  clientTlsCert,
  clientTlsKey,
}: ConnectionFlags): Promise<TlsFiles | undefined> {
  if (
    !tls &&
    clientTlsCa === undefined &&
    clientTlsCert === undefined &&
    clientTlsKey === undefined
  )
    return undefined;
  if ((clientTlsCert === undefined) !== (clientTlsKey === undefined)) {
    throw new OracleError(
      "TSO_INVALID_OPTION",
      "--client-tls-cert and --client-tls-key go together",
    );
  }
  const read = async (flag: string, path: string | undefined) =>
    path === undefined ? undefined : await readPem(flag, path);
  const [ca, key, cert] = await Promise.all([
    read("--client-tls-ca", clientTlsCa),
    read("--client-tls-key", clientTlsKey),
    read("--client-tls-cert", clientTlsCert),
  ]);
  if (key !== undefined && cert !== undefined)
    checkPair(`--client-tls-cert ${clientTlsCert}, --client-tls-key ${clientTlsKey}`, {
      cert,
      key,
    });
  return { ca, cert, key };
}

/** The error for a reply without a value. `changes`: whether the method changes durable state. */
export function errorOf(
  reply: Exclude<NodeReply<unknown>, { type: "value" }>,
  endpoint: string,
  changes: boolean,
): CliError {
  if (reply.type === "lost") {
    const exitCode = changes && reply.mayHaveRun ? EXIT.unknown : EXIT.notApplied;
    return new CliError(exitCode, `${endpoint}: ${reply.reason}${outcomeHint(exitCode)}`);
  }
  const exitCode = exitCodeOfStatus(reply.code, changes);
  return new CliError(
    exitCode,
    `${endpoint}: ${reply.details} (${statusName(reply.code)})${leaderHint(reply.hint)}${outcomeHint(exitCode)}`,
  );
}

function outcomeHint(exitCode: ExitCode): string {
  return exitCode === EXIT.unknown
    ? ": the outcome is unknown, the request may have taken effect or may still"
    : "";
}

function leaderHint(hint: Uint8Array | undefined): string {
  if (hint === undefined) return "";
  let leaderEndpoint: string | undefined;
  try {
    ({ leaderEndpoint } = LeaderHint.decode(hint));
  } catch {
    return ", and its leader hint cannot be decoded"; // from some other kind of server
  }
  return leaderEndpoint === undefined
    ? "; no leader is known"
    : `; the leader is ${leaderEndpoint}`;
}
