/**
 * Fuzzes the configuration file of every kind of server, and the values of options. Each input must
 * be rejected with an error that identifies the file, or yield a value that the option allows.
 */
import { Command, InvalidArgumentError } from "commander";
import { applyConfigFile } from "../src/cli/options/config.ts";
import { readNodeList } from "../src/cli/options/node-addresses.ts";
import {
  parseAddress,
  parseDate,
  parseDuration,
  parseDurationBetween,
  parseU64,
  parseWhole,
} from "../src/cli/options/values.ts";
import { addServe } from "../src/cli/serve/serve.ts";
import { decodeText } from "../src/lib/base/encoding/text-file.ts";
import { EXIT, ExitError } from "../src/lib/base/exit-codes.ts";
import type { NodeId } from "../src/lib/base/ids.ts";
import { main } from "./harness.ts";

const PATH = "tsoracle.json";

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);
/** `serve file`, `serve paxos`, `serve postgres` and `serve etcd`. */
const commands = serveCommands();
const keysOf = ({ options }: Command): readonly string[] =>
  options.map(({ long }) => (long ?? "").slice(2));
const keys = [...new Set(commands.flatMap(keysOf))];
if (commands.length < 4 || keys.length < 40) {
  throw new Error(`only ${commands.length} commands with ${keys.length} options were found`);
}

await main({
  name: "config",
  corpus: [
    utf8("{}"),
    utf8(
      '{"listen": "127.0.0.1:50551", "log": "info", "max-seq-count": 65536, "require-data": false, "no-metrics": true}',
    ),
    utf8(
      '{"window-ahead": "3s", "failover-advance": "250ms", "max-clock-jump": "1d", "lease-ttl-floor": "5m", "shutdown-grace": "1h"}',
    ),
    utf8('{"state-dir": "./data", "tls-cert": "a.pem", "tls-key": "a.key", "listen": "[::1]:0"}'),
    ...[
      "0",
      "3s",
      "999999999999d",
      "1e3",
      "-1",
      "4294967295",
      "18446744073709551615",
      "[::1]:65535",
      "localhost:0",
      "1=10.0.0.1:7000,2=[::1]:7000,3=é:1",
      "2026-12-24T12:00:00.000Z",
      "info,tsoracle=debug",
      "true",
      "",
    ].map(utf8),
  ],
  words: [
    ...keys.map((key) => utf8(`"${key}":`)),
    ...[
      '"__proto__":',
      '"constructor":',
      '"toString":',
      "null",
      "true",
      "false",
      "[]",
      "{}",
      '"3s"',
      '"1"',
      "1e308",
      "-0",
      "0.5",
      ",",
      ":",
      '"',
      "\\u0000",
    ].map(utf8),
    Uint8Array.of(0xff),
    Uint8Array.of(0xef, 0xbb, 0xbf),
  ],
  run: async (bytes) => {
    const text = new TextDecoder().decode(bytes);
    // The sum differs between similar inputs, but is deterministic for each input.
    const sum = bytes.reduce((total, byte) => total + byte, 0);
    const command = commands[sum % commands.length] ?? new Command();
    const known = keysOf(command);
    const value = { [known[sum % known.length] ?? ""]: sum % 2 === 0 ? text : Number(text) };
    await readFile(command, text.includes("{") ? bytes : utf8(JSON.stringify(value)));
    for (const parse of [
      parseAddress,
      parseDuration,
      parseDurationBetween("0s", "1d"),
      parseDate,
      parseU64,
      parseWhole(0, 10),
      parseWhole(1, Number.MAX_SAFE_INTEGER),
    ]) {
      readValue(parse, text);
    }
    readValue((list) => readNodeList("--peers", list, 1 as NodeId), text);
  },
});

function serveCommands(): readonly Command[] {
  const program = new Command();
  addServe(program);
  return program.commands[0]?.commands ?? [];
}

async function readFile(command: Command, content: Uint8Array): Promise<void> {
  const before = { ...command.opts<Record<string, unknown>>() };
  try {
    await checkFile(command, before, content);
  } finally {
    for (const name of Object.keys(command.opts())) {
      command.setOptionValueWithSource(name, before[name], "default");
    }
  }
}

async function checkFile(
  command: Command,
  before: Readonly<Record<string, unknown>>,
  content: Uint8Array,
): Promise<void> {
  try {
    await applyConfigFile(command, PATH, () => Promise.resolve(content));
  } catch (error) {
    if (
      !(error instanceof ExitError) ||
      error.exitCode !== EXIT.usage ||
      !error.message.startsWith(PATH)
    ) {
      throw error;
    }
    return;
  }
  for (const [key, value] of Object.entries(JSON.parse(decodeText(PATH, content)))) {
    const option = command.options.find(({ long }) => long === `--${key}`);
    const isAllowed =
      option?.isBoolean() || option?.negate
        ? typeof value === "boolean"
        : typeof value === "string" || typeof value === "number";
    if (!isAllowed) throw new Error(`${key} was accepted as ${JSON.stringify(value)}`);
  }
  const after = command.opts<Record<string, unknown>>();
  for (const option of command.options) {
    const name = option.attributeName();
    const was = before[name];
    const is = after[name];
    const declared = option.isBoolean() || option.negate ? "boolean" : "string";
    const expected = was === undefined ? declared : typeof was;
    const isKnown = was !== undefined || option.parseArg === undefined;
    if (is !== undefined && isKnown && typeof is !== expected) {
      throw new Error(`${name} is ${JSON.stringify(is)} of type ${typeof is}, not ${expected}`);
    }
    if (typeof is === "number" && !(Number.isFinite(is) && is >= 0)) {
      throw new Error(`${name} is ${is}`);
    }
    if (is !== was && option.argChoices?.includes(String(is)) === false) {
      throw new Error(`${name} is ${String(is)}, which is not one of its choices`);
    }
  }
  if (
    Object.keys(after).some(
      (name) => !command.options.some((option) => option.attributeName() === name),
    )
  ) {
    throw new Error("an unknown option was set");
  }
  if (Object.keys(Object.prototype).length > 0) throw new Error("Object.prototype was changed");
}

function readValue(parse: (text: string) => unknown, text: string): void {
  try {
    const value = parse(text);
    if (typeof value === "number" && !(Number.isFinite(value) && value >= 0)) {
      throw new Error(`${JSON.stringify(text)} was read as ${value}`);
    }
  } catch (error) {
    const isRefusal = error instanceof InvalidArgumentError || error instanceof ExitError;
    if (!isRefusal) throw error;
  }
}
