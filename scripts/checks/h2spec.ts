/**
 * Tests the HTTP/2 layer with h2spec, a client that violates the protocol on purpose.
 *
 *     npx tsx scripts/checks/h2spec.ts              all cases
 *     npx tsx scripts/checks/h2spec.ts http2/6.9    the cases of one section
 *
 * h2spec is installed with Go into the system's temporary folder, unless `H2SPEC=PATH` points to an
 * existing binary.
 */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Http2Connection } from "../../src/lib/http2/connection.ts";
import { encodeFields } from "../../src/lib/http2/hpack/encoder.ts";

const PACKAGE = "github.com/summerwind/h2spec/cmd/h2spec@latest";

/** RFC 9113 deprecates priorities, so a stream that depends on itself is no longer an error. */
const MAY_FAIL = new Set([
  "Sends HEADERS frame that depend on itself",
  "Sends PRIORITY frame that depend on itself",
]);

/** Low enough for h2spec to exceed it. */
const STREAMS_MAX = 100;

const HEAD = encodeFields([[":status", "200"]]);
const BODY = new TextEncoder().encode("ok\n");

/**
 * Responds to each request only after it is complete. After an earlier response, the connection may
 * ignore further frames, and h2spec would miss the errors that it expects.
 */
function serve(socket: Socket): void {
  const connection = new Http2Connection<undefined, undefined>(
    { role: "server", streamsMax: STREAMS_MAX, streamWindow: 65_535, interpret: () => undefined },
    {
      onBlock: (stream, _, isEnd) => isEnd && answer(stream),
      onData: (stream, _octets, from, to, isEnd) => {
        connection.use(stream, to - from);
        if (isEnd) answer(stream);
      },
      onLoss: () => undefined,
      onSent: () => undefined,
      onProof: () => undefined,
      onSettings: () => undefined,
      onGoaway: () => undefined,
    },
  );
  const answer = (stream: Parameters<typeof connection.reset>[0]): void => {
    connection.sendBlock(stream, HEAD, false);
    connection.sendData(stream, [BODY], true);
  };
  const flush = (): void => {
    for (const octets of connection.take()) socket.write(octets);
    if (connection.fault !== undefined) socket.end();
  };
  socket.on("error", () => undefined);
  socket.on("data", (octets: Uint8Array) => {
    connection.receive(octets);
    flush();
  });
  flush();
}

function h2specPath(): string {
  const given = process.env["H2SPEC"];
  if (given !== undefined) return given;
  const folder = join(tmpdir(), "tsoracle-h2spec");
  const binary = join(folder, "h2spec");
  if (existsSync(binary)) return binary;
  const { status, error } = spawnSync("go", ["install", PACKAGE], {
    env: { ...process.env, GOBIN: folder },
    stdio: "inherit",
  });
  if (status !== 0) {
    throw new Error(
      `h2spec could not be installed${error === undefined ? "" : `: ${error.message}`}. Install Go, or set H2SPEC to the path of h2spec`,
    );
  }
  return binary;
}

interface Case {
  readonly name: string;
  readonly failure: string | undefined;
}

function readReport(xml: string): readonly Case[] {
  return [
    ...xml.matchAll(/<testcase [^>]*classname="([^"]*)"[^>]*?(?:\/>|>([\s\S]*?)<\/testcase>)/g),
  ].map(([, name = "", body = ""]) => ({
    name,
    failure: /<failure|<error/.test(body) ? body.replaceAll(/<[^>]*>|\s+/g, " ").trim() : undefined,
  }));
}

const binary = h2specPath();
const scratch = mkdtempSync(join(tmpdir(), "tsoracle-h2spec-run-"));
const report = join(scratch, "report.xml");
const server = createServer({ noDelay: true }, serve);
server.listen(0, "127.0.0.1");
await once(server, "listening");
const { port } = server.address() as AddressInfo;
const child = spawn(
  binary,
  ["-h", "127.0.0.1", "-p", String(port), "-j", report, "-o", "5", ...process.argv.slice(2)],
  { stdio: "inherit" },
);
await once(child, "exit");
server.close();
const cases = readReport(readFileSync(report, "utf8"));
rmSync(scratch, { recursive: true });
const failed = cases.filter(({ failure }) => failure !== undefined);
const unexpected = failed.filter(({ name }) => !MAY_FAIL.has(name));
console.log(
  `${cases.length - failed.length} of ${cases.length} passed, ${unexpected.length} failed unexpectedly`,
);
for (const { name, failure } of unexpected) console.log(`- ${name}: ${failure}`);
process.exitCode = unexpected.length === 0 && cases.length > 0 ? 0 : 1;
process.exit();
