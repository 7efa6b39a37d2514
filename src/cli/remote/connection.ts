/** The connection options of the client commands, and the client that is built from them. */
import { type Command, Option } from "commander";
import { parseToken, requireLoopback, TOKEN_LENGTH_MAX } from "../../client/connection/token.ts";
import type { ClientOptions, OracleClient } from "../../client/index.ts";
import { decodeText } from "../../lib/base/encoding/text-file.ts";
import { type ErrorCode, isAccessError, OracleError } from "../../lib/base/errors.ts";
import { EXIT, type ExitCode, ExitError, usageError } from "../../lib/base/exit-codes.ts";
import { splitAddresses } from "../../lib/base/secrets.ts";
import { loadTls } from "../../lib/net/certificates.ts";
import { exitCodeOfCall } from "../io/exit-codes.ts";
import { option, readSwitches, TOKEN } from "../options/config.ts";
import { formatDuration, parseAddress, parseDurationBetween } from "../options/values.ts";

export interface ConnectionFlags {
  /** HOST:PORT, without a scheme. */
  readonly endpoints: readonly string[];
  /** Set by an `https://` endpoint, which enables TLS even without any `--client-tls-*` file. */
  readonly tls?: boolean;
  readonly timeout: number;
  readonly clientTlsCa?: string;
  readonly clientTlsCert?: string;
  readonly clientTlsKey?: string;
  readonly tokenFile?: string;
  /** From `--token-file` or the environment. It has no flag, because other users can see those. */
  readonly token?: string;
  readonly allowTokensWithoutTls?: boolean;
  readonly json?: boolean;
}

const DEFAULT_ENDPOINTS: readonly string[] = ["127.0.0.1:50551"];
const ENDPOINTS = "HOST:PORT of one or more nodes; separate them with commas or repeat the option";
const FROM = "HOST:PORT of one or more nodes of the old cluster, separated by commas";

function endpointsOption(): Option {
  return option("--endpoint, --endpoints <list>", ENDPOINTS).default(
    DEFAULT_ENDPOINTS,
    DEFAULT_ENDPOINTS.join(","),
  );
}

/**
 * Adds the options of every command that connects to a server. With `from`, the endpoints belong to
 * another cluster and are set by the mandatory option `--from`.
 */
export function addConnectionOptions(
  command: Command,
  {
    from = false,
    timeoutMs = 5_000,
  }: { readonly from?: boolean; readonly timeoutMs?: number } = {},
): Command {
  const endpoints = (from ? new Option("--from <list>", FROM) : endpointsOption()).argParser(
    parseEndpoints,
  );
  endpoints.attributeName = () => "endpoints";
  return command
    .addOption(endpoints.makeOptionMandatory(from))
    .addOption(
      option("--timeout <time>", "timeout for each call, including retries")
        .argParser(parseDurationBetween("1ms", "1h"))
        .default(timeoutMs, formatDuration(timeoutMs)),
    )
    .addOption(
      option("--client-tls-ca <file>", "PEM CA certificates for verifying the server; enables TLS"),
    )
    .addOption(option("--client-tls-cert <file>", "PEM client certificate, for mutual TLS"))
    .addOption(option("--client-tls-key <file>", "PEM private key for --client-tls-cert"))
    .addOption(
      option("--token-file <file>", `file with the bearer token; overrides the token in ${TOKEN}`),
    )
    .addOption(
      option(
        "--allow-tokens-without-tls",
        "send the token to endpoints other than loopback without TLS, if a proxy encrypts the traffic",
      ),
    )
    .option("--json", "print JSON; 64-bit numbers are strings")
    .hook("preAction", async (_, command) => {
      readSwitches(command);
      resolveSchemes(command);
      command.setOptionValue("token", await readToken(command.opts<ConnectionFlags>()));
    });
}

/** Called only once, because the file may be a pipe. An empty variable counts as unset. */
async function readToken({ tokenFile }: ConnectionFlags): Promise<string | undefined> {
  if (tokenFile !== undefined) {
    const { readSecretFile } = await import("../options/password-file.ts");
    const contents = await readSecretFile("--token-file", tokenFile, 2 * TOKEN_LENGTH_MAX);
    return parseToken(`the content of --token-file ${tokenFile}`, decodeText(tokenFile, contents));
  }
  const text = process.env[TOKEN] ?? "";
  return text === "" ? undefined : parseToken(TOKEN, text);
}

/** Strips the schemes that `parseEndpoints` kept, and sets the `tls` option from them. */
function resolveSchemes(command: Command): void {
  const { endpoints, clientTlsCa, clientTlsCert } = command.opts<ConnectionFlags>();
  const isSecure = endpoints.some((each) => each.startsWith("https:"));
  const plain = endpoints.find((each) => each.startsWith("http:"));
  if (
    plain !== undefined &&
    (isSecure || clientTlsCa !== undefined || clientTlsCert !== undefined)
  ) {
    throw usageError(
      `${plain} is a plaintext endpoint, but other options enable TLS: use https://, or remove those options`,
    );
  }
  command.setOptionValueWithSource(
    "endpoints",
    endpoints.map((each) => each.replace(SCHEME, "")),
    command.getOptionValueSource("endpoints"),
  );
  command.setOptionValue("tls", isSecure);
}

const SCHEME = /^https?:\/\//;

/** @param previous the endpoints from earlier uses of the flag, or the default */
function parseEndpoints(text: string, previous: readonly string[] | undefined): readonly string[] {
  const added = splitAddresses(text).map((each) => {
    const [scheme = ""] = SCHEME.exec(each) ?? [];
    const address = each.slice(scheme.length);
    return scheme + parseAddress(scheme === "" ? address : address.replace(/\/$/, ""));
  });
  return previous === undefined || previous === DEFAULT_ENDPOINTS ? added : [...previous, ...added];
}

/**
 * Runs `use` with a client of the cluster, which finds the leader, and closes the client.
 * @throws ExitError with the exit code for the client's error.
 */
export async function withClient<T>(
  flags: ConnectionFlags,
  use: (client: OracleClient) => Promise<T>,
  options: Pick<ClientOptions, "callsMax"> = {},
): Promise<T> {
  const { endpoints, ...credentials } = await readCredentials(flags);
  const { OracleClient } = await import("../../client/oracle-client.ts");
  const client = OracleClient.connect(endpoints, {
    deadlineMs: flags.timeout,
    ...credentials,
    ...options,
  });
  try {
    return await use(client);
  } catch (error) {
    throw error instanceof OracleError ? errorOfCall(error, endpoints) : error;
  } finally {
    await client.close();
  }
}

export function errorOfCall(error: OracleError, endpoints: readonly string[]): ExitError {
  const exitCode = exitCodeOfCall(error);
  const isNamed = endpoints.some((endpoint) => error.message.includes(endpoint.toLowerCase()));
  const where = isNamed ? "" : ` (endpoint ${endpoints.join(", ")})`;
  if (isAccessError(error)) {
    return new CallerRefused(`${error.message}${where}${tokenHint(error.code)}`);
  }
  const refusal = isAccessError(error.cause)
    ? `. The retry was refused: ${error.cause.message}`
    : "";
  return new ExitError(exitCode, `${error.message}${where}${outcomeHint(exitCode)}${refusal}`);
}

/** The server did not know the caller, or the caller lacks a right. */
export class CallerRefused extends ExitError {
  constructor(message: string) {
    super(EXIT.notApplied, message);
  }
}

export function tokenHint(code: ErrorCode): string {
  return code === "TSO_UNAUTHENTICATED" ? ` (set the token with --token-file or ${TOKEN})` : "";
}

/** How a command identifies itself and verifies the servers. */
export interface Credentials {
  /** The endpoints that the user gave. Any other address receives the token only over TLS. */
  readonly endpoints: readonly string[];
  readonly tls: TlsFiles | undefined;
  readonly token: string | undefined;
  readonly allowTokensWithoutTls: boolean;
}

/** @throws ExitError or OracleError if the options or files are invalid. */
export async function readCredentials(flags: ConnectionFlags): Promise<Credentials> {
  const { endpoints, token, allowTokensWithoutTls = false } = flags;
  const tls = await readClientTls(flags);
  if (token !== undefined && tls === undefined && !allowTokensWithoutTls) {
    requireLoopback(
      endpoints,
      "use --client-tls-ca or https://, or --allow-tokens-without-tls if a proxy encrypts the connection",
    );
  }
  return { endpoints, tls, token, allowTokensWithoutTls };
}

interface TlsFiles {
  readonly ca: Buffer | undefined;
  readonly cert: Buffer | undefined;
  readonly key: Buffer | undefined;
}

/**
 * Reads and validates the TLS files. Returns `undefined` if TLS is not enabled.
 * @throws ExitError or OracleError if the options or files are invalid.
 */
async function readClientTls({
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
  ) {
    return undefined;
  }
  if ((clientTlsCert === undefined) !== (clientTlsKey === undefined)) {
    throw new OracleError(
      "TSO_INVALID_OPTION",
      "--client-tls-cert and --client-tls-key must be used together",
    );
  }
  const { decodePem, readPem } = await import("../../lib/net/tls-files.ts");
  const read = async (flag: string, path: string | undefined) =>
    path === undefined ? undefined : decodePem(`${flag} ${path}`, await readPem(flag, path));
  const [ca, key, cert] = await Promise.all([
    read("--client-tls-ca", clientTlsCa),
    read("--client-tls-key", clientTlsKey),
    read("--client-tls-cert", clientTlsCert),
  ]);
  // Fail now instead of on every connection attempt.
  loadTls(
    { ca, cert, key },
    {
      role: "client",
      ca: `--client-tls-ca ${clientTlsCa}`,
      cert: `--client-tls-cert ${clientTlsCert}`,
      key: `--client-tls-key ${clientTlsKey}`,
    },
  );
  return { ca, cert, key };
}

export function outcomeHint(exitCode: ExitCode): string {
  return exitCode === EXIT.unknown
    ? ": the outcome is unknown; the request may have taken effect, or may still do so"
    : "";
}
