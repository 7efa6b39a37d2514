/** Wherever a user puts a secret by mistake, no output repeats it. */
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { inspect } from "node:util";
import type { Command } from "commander";
import * as fc from "fast-check";
import { afterAll, expect, test } from "vitest";
import { createJetStreamLog } from "../../src/backends/logs/jetstream/index.ts";
import { createKafkaLog } from "../../src/backends/logs/kafka/index.ts";
import { createProgram } from "../../src/cli/main.ts";
import { OracleClient } from "../../src/client/oracle-client.ts";
import { checkHostPort } from "../../src/lib/base/host-port.ts";
import { hideSecrets } from "../../src/lib/base/secrets.ts";
import { resolvePeerList } from "../../src/paxos/forming/member-list.ts";
import { runInProcess } from "../support/in-process.ts";
import { reservePort } from "../support/processes/ports.ts";
import { property } from "../support/property.ts";

const root = mkdtempSync(join(tmpdir(), "tsoracle-secrets-"));
/** Every address leads here, so a command that gets as far as connecting fails. */
const host = createServer((socket) => socket.destroy());
const port = await reservePort();
const ADDRESS = `127.0.0.1:${port}`;
await once(host.listen(port, "127.0.0.1"), "listening");
afterAll(() => {
  host.close();
  rmSync(root, { recursive: true });
});

/** Stands on both sides of each delimiter in a password, so that any fragment is found. */
const MARK = "Zq9k";
const password = fc
  .array(fc.constantFrom(..."@/#, :?%'\"\\$", "", "x".repeat(400)), { maxLength: 3 })
  .map((delimiters) => MARK + delimiters.map((each) => each + MARK).join(""));
const login = fc
  .tuple(fc.constantFrom("http://", "https://", "postgres://", "nats://", ""), password)
  .map(([scheme, secret]) => `${scheme}root:${secret}@${ADDRESS}`);
const secretValue = fc.oneof(
  { weight: 4, arbitrary: login },
  login.map((each) => `${ADDRESS},${each}`),
  login.map((each) => `1=${ADDRESS},2=${each}`),
  password.map((secret) => `postgres://${ADDRESS}/db?password=${secret}`),
  password.map((secret) => `host=127.0.0.1 password='${secret.replace(/['\\]/g, "\\$&")}'`),
  fc.constant(`tso_${MARK.padEnd(43, "a")}`),
  fc.constant(`-----BEGIN PRIVATE KEY-----\n${MARK}==\n-----END PRIVATE KEY-----\n`),
);

/** An option of a command. */
interface Place {
  readonly words: readonly string[];
  readonly operands: readonly string[];
  readonly hasConfig: boolean;
  readonly long: string;
  readonly envVar: string | undefined;
}

function listPlaces(command: Command, words: readonly string[]): readonly Place[] {
  if (command.commands.length > 0) {
    return command.commands.flatMap((inner) => listPlaces(inner, [...words, inner.name()]));
  }
  const operands = command.registeredArguments.filter((each) => each.required).map(() => "1");
  const hasConfig = command.options.some(({ long }) => long === "--config");
  return command.options.map(({ long = "", envVar }) => ({
    words,
    operands,
    hasConfig,
    long,
    envVar,
  }));
}

const PLACES = listPlaces(await createProgram(), []);
/** These would start processes, or print the name of a file that they have created. */
const ONLY_PARSED = /^(?:cluster|verify|bench|token|init)/;
/** With these, no server starts, and no command reaches a default address. */
const ENVIRONMENT = {
  TSORACLE_ENDPOINTS: ADDRESS,
  TSORACLE_TIMEOUT: "20ms",
  TSORACLE_LISTEN: ADDRESS,
  TSORACLE_NO_METRICS: "true",
  TSORACLE_REQUIRE_DATA: "true",
  PGSSLMODE: "unusable",
};

async function run(args: readonly string[], env: Record<string, string> = {}): Promise<string> {
  const cwd = mkdtempSync(join(root, "run-"));
  const { stdout, stderr } = await runInProcess(args, { cwd, env: { ...ENVIRONMENT, ...env } });
  return stdout + stderr;
}

function save(text: string): string {
  const path = join(root, "file");
  writeFileSync(path, text);
  return path;
}

const WAYS = ["flag", "variable", "file", "nested", "unknown", "stray"] as const;

function plant(place: Place, way: (typeof WAYS)[number], value: string): Promise<string> {
  const { words, operands, hasConfig, long, envVar } = place;
  const line = [...words, ...operands, ...(ONLY_PARSED.test(words.join()) ? ["--unknown"] : [])];
  if (way === "unknown") return run([...line, `${long}x=${value}`]);
  if (way === "stray") return run([...line.toSpliced(words.length, 0, value), "--unknown"]);
  if (way === "variable" && envVar !== undefined) return run(line, { [envVar]: value });
  if (way !== "flag" && hasConfig) {
    const path = save(JSON.stringify({ [long.slice(2)]: way === "file" ? value : [value] }));
    return run([...line, "--config", path]);
  }
  return run([...line.slice(0, words.length), `${long}=${value}`, ...line.slice(words.length)]);
}

property(
  "no command prints a secret that is in any of its options",
  fc.property(
    fc.noBias(fc.constantFrom(...PLACES)),
    fc.constantFrom(...WAYS),
    secretValue,
    async (place, way, value) => {
      expect(await plant(place, way, value)).not.toContain(MARK);
    },
  ),
  { runs: 1_500 },
);

test("a claim that is shortened for its message does not end with a part of its password", async () => {
  const claim = `http://root:${MARK}${"x".repeat(400)}${MARK}@${ADDRESS}`;
  const output = await run(["call", "1", "1", "--claim", claim]);
  expect(output).toContain("TSO_INVALID_ARGUMENT");
  expect(output).not.toContain(MARK);
});

property(
  "no command prints a secret that is its first word, or in a file of the wrong kind",
  fc.property(secretValue, password, async (value, secret) => {
    expect(await run([value])).not.toContain(MARK);
    const settings = { "postgres-url": value, "etcd-password": secret, nested: { secret } };
    expect(await run(["list-config", save(JSON.stringify(settings))])).not.toContain(MARK);
    for (const text of [secret, `PASSWORD=${secret}\n`, `{"a": ${secret}}`]) {
      expect(await run(["serve", "file", "--config", save(text)])).not.toContain(MARK);
    }
  }),
  { runs: 50 },
);

property(
  "no command prints a secret that is given instead of its file",
  fc.property(password, async (secret) => {
    for (const line of [
      "ts --token-file",
      `ts --client-tls-cert ${save("")} --client-tls-key`,
      `doctor --etcd-endpoints ${ADDRESS} --etcd-user root --etcd-password-file`,
      `doctor --postgres-url postgres://${ADDRESS} --postgres-password-file`,
    ]) {
      const output = await run([...line.split(" "), secret]);
      expect(output).toContain("must be the path of a file");
      expect(output).not.toContain(MARK);
    }
  }),
  { runs: 25 },
);

property(
  "the library's errors, with their stacks and causes, omit a login in an address",
  fc.property(login, async (address) => {
    const client = { clientId: "a", bootstrapBrokers: [address] };
    for (const use of [
      () => OracleClient.connect(`${ADDRESS},${address}`),
      () => OracleClient.connect([address]),
      () => resolvePeerList(`1=${address}`, undefined),
      () => resolvePeerList([{ id: 1, address }], undefined),
      () => checkHostPort("listen", address),
      () => createKafkaLog({ client, topic: "a", snapshots: root }),
    ]) {
      const failure = await Promise.resolve()
        .then<unknown>(use)
        .catch((error: unknown) => error);
      expect(failure).toMatchObject({ code: "TSO_INVALID_OPTION" });
      expect(inspect(failure)).not.toContain(MARK);
    }
  }),
);

test("the library omits a password that is the value of another option", () => {
  const options = JSON.parse(`{ "deadlineMs": "postgres://root:${MARK}@${ADDRESS}" }`);
  expect(() => OracleClient.connect(ADDRESS, options)).toThrow(`root:***@${ADDRESS}`);
});

test("an invalid NATS address is refused without its password", async () => {
  const connection = { servers: [`nats://root:${MARK}/${MARK}@${ADDRESS}`] };
  const failure = await createJetStreamLog({ connection, stream: "a" }).catch((error) => error);
  expect(inspect(failure)).toContain("connection.servers");
  expect(inspect(failure)).not.toContain(MARK);
});

test.each([
  'endpoint "http://db:2379/path" must be host:port',
  "the URL is not of the form postgres://USER@HOST:PORT/DATABASE (encode each of @ / ? & %)",
  'postgres://ann@db:5432/shop refused the user "ann@example.com"',
  'the claim "order:ann@example.com" has another count',
  "PostgreSQL at [::1]:5432: password authentication failed for ann@example.com",
  "cannot read C:/data/@scope/file, or /run/secrets/password: ENOENT",
])("a message without a secret is unchanged: %s", (message) => {
  expect(hideSecrets(message)).toBe(message);
});

test("a message keeps everything around a password", async () => {
  expect(await run(["ts", "--endpoints", `https://ann:a,b c@${ADDRESS}`])).toContain(
    `argument 'https://ann:***@${ADDRESS}' is invalid. "ann:***@${ADDRESS}" is not HOST:PORT`,
  );
});
