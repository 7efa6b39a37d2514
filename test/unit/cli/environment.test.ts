/** TSORACLE_ environment variables, including those that Kubernetes sets for services. */
import * as fc from "fast-check";
import { expect, onTestFinished, test, vi } from "vitest";
import { createProgram, runCommand } from "../../../src/cli/main.ts";
import { unknownVariables } from "../../../src/cli/options/config.ts";
import { property } from "../../support/property.ts";

const program = await createProgram();

/** Generates a DNS label, as Kubernetes uses for the names of services and ports. */
const label = (first: string, most: number): fc.Arbitrary<string> =>
  fc.stringMatching(new RegExp(`^${first}(?:[a-z0-9-]{0,${most - 2}}[a-z0-9])?$`));
const service = fc.oneof(
  fc.constantFrom("tsoracle", "tsoracle-client", "tsoracle-0", "tsoracle-peer", "tsoracle-listen"),
  label("[a-z0-9]", 40).map((rest) => `tsoracle-${rest}`),
);
interface Port {
  readonly name: string | null;
  readonly number: number;
  readonly protocol: string;
}
const port: fc.Arbitrary<Port> = fc.record({
  name: fc.option(label("[a-z0-9]", 15)),
  number: fc.integer({ min: 1, max: 65_535 }),
  protocol: fc.constantFrom("TCP", "UDP", "SCTP"),
});

/** Returns the variables that the kubelet sets for a service. */
function variablesOf(name: string, ip: string, ports: readonly Port[]): Record<string, string> {
  const upper = (text: string): string => text.toUpperCase().replaceAll("-", "_");
  const prefix = upper(name);
  const variables: Record<string, string> = { [`${prefix}_SERVICE_HOST`]: ip };
  for (const { name, number, protocol } of ports) {
    const url = `${protocol.toLowerCase()}://${ip.includes(":") ? `[${ip}]` : ip}:${number}`;
    const each = `${prefix}_PORT_${number}_${protocol}`;
    variables[`${prefix}_SERVICE_PORT`] ??= `${number}`;
    variables[`${prefix}_PORT`] ??= url;
    if (name !== null) variables[`${prefix}_SERVICE_PORT_${upper(name)}`] = `${number}`;
    variables[each] = url;
    variables[`${each}_PROTO`] = protocol.toLowerCase();
    variables[`${each}_PORT`] = `${number}`;
    variables[`${each}_ADDR`] = ip;
  }
  return variables;
}

property(
  "variables that Kubernetes sets for services are neither reported nor read as options",
  fc.property(
    service,
    fc.array(port, { minLength: 1, maxLength: 3 }),
    fc.oneof(fc.ipV4(), fc.ipV6()),
    (name, ports, ip) => {
      const variables = variablesOf(name, ip, ports);
      expect(unknownVariables(program, variables)).toEqual([]);
      const options = new Set(everyVariable(program));
      expect(Object.keys(variables).filter((variable) => options.has(variable))).toEqual([]);
    },
  ),
);

test("no option's variable has the suffix of a Kubernetes service variable", () => {
  const variables = everyVariable(program);
  expect(variables).toContain("TSORACLE_LISTEN");
  const ends = /_SERVICE_HOST$|_SERVICE_PORT(?:_|$)|_PORT$|_PORT_\d+_/;
  expect(variables.filter((name) => ends.test(name))).toEqual([]);
});

test("a variable that names the release is not reported, unlike a guess at an option", () => {
  const ignored = ["VERSION", "IMAGE", "IMAGE_TAG", "TAG", "RELEASE", "IMAGE_DIGEST", "GIT_SHA"];
  const guesses = ["TLS_MIN_VERSION", "VERSION_FILE", "FORMAT_VERSION"];
  const names = [...ignored, ...guesses].map((name) => [`TSORACLE_${name}`, "1"]);
  expect(unknownVariables(program, Object.fromEntries(names))).toEqual(
    guesses.map((name) => expect.stringContaining(`TSORACLE_${name}`)),
  );
});

test("other variables are reported with the nearest name", () => {
  const names = ["PATH", "TSORACLE_LISTEN", "TSORACLE_LISTN", "TSORACLE_MAX_SEQ_KEY"];
  const others = ["TSORACLE_QQQQQQQQQQ", "TSORACLE_INIT", "TSORACLE_PORTAL", "TSORACLE_SERVICE"];
  const environment = Object.fromEntries([...names, ...others].map((name) => [name, "1"]));
  expect(unknownVariables(program, environment)).toEqual([
    "unknown environment variable TSORACLE_LISTN (did you mean TSORACLE_LISTEN?)",
    "unknown environment variable TSORACLE_MAX_SEQ_KEY (did you mean TSORACLE_MAX_SEQ_KEYS?)",
    "unknown environment variable TSORACLE_QQQQQQQQQQ",
    "unknown environment variable TSORACLE_INIT: --init cannot be set in the environment",
    expect.stringMatching(/^unknown environment variable TSORACLE_PORTAL\b/),
    expect.stringMatching(/^unknown environment variable TSORACLE_SERVICE\b/),
  ]);
});

test.each([
  ["TSORACLE_PORT", "6000"],
  ["TSORACLE_METRICS_PORT", "9000"],
  ["TSORACLE_PORT_1_LISTEN", "127.0.0.1:6000"],
  ["TSORACLE_SERVICE_PORT_ACCESS", "/etc/access.json"],
])("%s=%s is reported, although a service has similar variables", (name, value) => {
  const service = variablesOf("tsoracle", "10.96.0.7", [
    { name: "grpc", number: 1, protocol: "TCP" },
  ]);
  expect(unknownVariables(program, { ...service, [name]: value })).toEqual([
    expect.stringContaining(name),
  ]);
});

test("a server reports an unknown variable before it reads its options", async () => {
  vi.stubEnv("TSORACLE_ACCESS_FILE", "access.json");
  onTestFinished(() => void vi.unstubAllEnvs());
  const lines: string[] = [];
  const args = ["serve", "file", "--config", "/missing/tsoracle.json"];
  expect(await runCommand(args, (line) => lines.push(line))).toBe(2);
  expect(lines).toEqual([expect.stringMatching(/^error: .*TSORACLE_ACCESS_FILE/)]);
});

function everyVariable(command: typeof program): readonly string[] {
  return [
    ...command.options.flatMap(({ envVar }) => envVar ?? []),
    ...command.commands.flatMap((inner) => everyVariable(inner as typeof command)),
  ];
}
