/** Parsing of `HOST:PORT`, and the recognition of wildcard and loopback addresses. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  checkHostPort,
  formatHostPort,
  isWildcard,
  parseHostPort,
} from "../../../../src/lib/base/host-port.ts";
import { isLoopback } from "../../../../src/lib/net/loopback.ts";
import { property } from "../../../support/property.ts";

test.each([
  ["127.0.0.1:50551", "127.0.0.1", 50_551],
  ["a:0", "a", 0],
  ["a:65535", "a", 65_535],
  ["a:0080", "a", 80],
  ["Node_1.Example.:1", "Node_1.Example.", 1],
  ["bücher.example:1", "bücher.example", 1],
  ["010.1:1", "010.1", 1],
  ["[0:0::A]:1", "0:0::A", 1],
  ["[::ffff:10.0.0.1]:1", "::ffff:10.0.0.1", 1],
  ["[fe80::1%eth0]:1", "fe80::1%eth0", 1],
  ["[fe80::1%2]:1", "fe80::1%2", 1],
  ["[10.0.0.1]:1", "10.0.0.1", 1],
  ["[node-1]:1", "node-1", 1],
])("%s has the host %s and the port %i", (text, host, port) => {
  expect(parseHostPort(text)).toMatchObject({ status: "valid", host, port });
});

const REFUSED = {
  "must have the form": [
    ...["", "a", "1", "a:", ":1", "[]:1", "[::1]", "::1:1", ":::1", "[::1:1", "[[::1]]:1"],
    ...["a:-1", "a:+1", "a:0x10", "a:1e3", "a:1.0", "a:１", "a:1:2", "a:100000", "a:1 ", "a:1\n"],
    ...["a:1\t2", "a:1/", "a:1/b", "a:1?", "a:1#", "tcp://a:1", "u:p@a:1", "a:1,b:2"],
  ],
  "neither a name nor an IP address": [
    ...["u@a:1", "@a:1", "a/b:1", "//a:1", "a?b:1", "a#b:1", "a\\b:1", "a|b:1", "<a>:1"],
    ...[" a:1", "a b:1", "a\tb:1", "a\r\nb:1", "a\0b:1", "a\x1bb:1", "a\u00a0b:1", "\ufeffa:1"],
    ...["%61:1", "a%:1", "10.0.0.1%eth0:1", "[::1%]:1", "[::1%a%b]:1", "[::1%a b]:1"],
    ...["[1:2]:1", "[::g]:1", "[1::2::3]:1", "[a:1@b]:1"],
  ],
  "above 65535": ["a:65536", "[::1]:99999"],
};

test.each(
  Object.entries(REFUSED).flatMap(([problem, texts]) => texts.map((text) => [text, problem])),
)("%j is refused", (text, problem) => {
  const check = () => checkHostPort("listen", text);
  const shown = text.replace(/:.+@/, ":***@");
  expect(check).toThrow(`TSO_INVALID_OPTION: listen ${JSON.stringify(shown)} is not HOST:PORT`);
  expect(check).toThrow(problem);
});

const KINDS = {
  wildcard: [
    ...["0.0.0.0", "0", "0.0", "00.0.0.0", "0x0", "[0.0.0.0]", "[::]", "[::0]", "[0::]"],
    ...["[0:0:0:0:0:0:0:0]", "[::0.0.0.0]", "[::ffff:0.0.0.0]", "[::%eth0]"],
  ],
  loopback: [
    ...["127.0.0.1", "127.255.0.9", "[127.0.0.1]", "localhost", "LOCALHOST", "[::1]", "[0:0::1]"],
    "[::ffff:127.0.0.1]",
  ],
  neither: [
    ...["10.0.0.1", "0.0.0.1", "128.0.0.1", "[::2]", "[1::]", "[fe80::1%lo]", "0.example"],
    // A resolver decides what these mean.
    ...["127.0.0.1.example", "localhost.example", "a.localhost", "localhost.", "127.1"],
    // A URL would contain a loopback or wildcard host.
    ...["a@127.0.0.1", "127.0.0.1/a", "127.0.0.1#a", "local\thost", "%6cocalhost", "a@0.0.0.0"],
  ],
};

test.each(Object.entries(KINDS).flatMap(([kind, hosts]) => hosts.map((host) => [host, kind])))(
  "the host %j is %s",
  (host, kind) => {
    expect(isWildcard(`${host}:1`)).toBe(kind === "wildcard");
    expect(isLoopback(`${host}:1`)).toBe(kind === "loopback");
  },
);

const hosts = fc.oneof(
  fc.mixedCase(fc.domain()),
  fc.stringMatching(/^[a-zé中_][a-z0-9ü._-]{0,12}$/),
  fc.ipV4Extended(),
  fc.mixedCase(fc.ipV6()),
  fc.tuple(fc.ipV6(), fc.stringMatching(/^[\w.-]{1,8}$/)).map((parts) => parts.join("%")),
);
const ports = fc.integer({ min: 0, max: 65_535 });

property(
  "every name and IP address is read back as it was written",
  fc.property(hosts, ports, (host, port) => {
    expect(parseHostPort(formatHostPort({ host, port }))).toMatchObject({ host, port });
    expect(parseHostPort(`[${host}]:${port}`)).toMatchObject({ host, port });
  }),
  { runs: 2_000, quickRuns: 200 },
);

const seen = { valid: 0, invalid: 0 };

property(
  "an address with a stray character is refused, or means the same as in a URL",
  fc.property(
    fc.oneof(fc.domain(), fc.ipV4(), fc.ipV6()),
    ports,
    fc.nat(),
    fc.oneof(fc.constantFrom(..."/?#@%:[]\\ \t\r\n\0.0aé"), fc.string({ unit: "binary-ascii" })),
    (host, port, position, stray) => {
      const intact = formatHostPort({ host, port });
      const at = position % (intact.length + 1);
      const text = intact.slice(0, at) + stray + intact.slice(at);
      const parsed = parseHostPort(text);
      seen[parsed.status]++;
      if (parsed.status === "invalid") return;
      expect(text.replace(/:0*(?=\d+$)/, ":")).toBe(`${parsed.writtenHost}:${parsed.port}`);
      const url = new URL(`tcp://${formatHostPort(parsed).replace(/%.*\]/, "]")}`);
      expect(url.href).toBe(`tcp://${url.hostname}:${parsed.port}`);
      if (!parsed.host.includes(":")) expect(decodeURIComponent(url.hostname)).toBe(parsed.host);
    },
  ),
  {
    runs: 5_000,
    quickRuns: 500,
    afterRuns: (runs) => expect(Math.min(seen.valid, seen.invalid)).toBeGreaterThan(runs / 20),
  },
);
