/** Which combinations of addresses and options may open a port. */
import { credentials, ServerCredentials } from "@grpc/grpc-js";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { checkClientPorts } from "../../../../src/lib/net/port-protection.ts";
import { type GrpcPeerOptions, grpcTransport } from "../../../../src/paxos/transport/grpc.ts";
import { property } from "../../../support/property.ts";
import { issue, pair } from "../../../support/wire/certificates.ts";

const LOOPBACK = [
  "127.0.0.1",
  "127.9.8.7",
  "localhost",
  "LocalHost",
  "[::1]",
  "[::ffff:127.0.0.1]",
];
const WILDCARDS = ["0.0.0.0", "0", "0x0", "[0.0.0.0]", "[::]", "[::0]", "[::ffff:0.0.0.0]"];
const OTHERS = ["10.0.0.1", "128.0.0.1", "[fe80::1%eth0]", "app-1", "localhost.example", "127.1"];

const anyAddress = fc
  .tuple(fc.constantFrom(...LOOPBACK, ...WILDCARDS, ...OTHERS), fc.nat(65_535))
  .map(([host, port]) => ({ text: `${host}:${port}`, isLocal: LOOPBACK.includes(host) }));
const anyWaiver = fc.constantFrom(undefined, false, true);

const ca = issue("ca", { isCa: true });
const own = pair(issue("node", { by: ca }));

const anyPorts = fc.record({
  grpc: fc.option(anyAddress, { nil: undefined }),
  http: fc.option(anyAddress, { nil: undefined }),
  access: fc.constantFrom(undefined, {}),
  tls: fc.constantFrom(undefined, "server", "mutual"),
  waiver: anyWaiver,
});

property(
  "a client or HTTP port beyond loopback needs rules, client certificates or the waiver",
  fc.property(anyPorts, ({ grpc, http, access, tls, waiver }) => {
    const ports = {
      listen: grpc?.text,
      httpListen: http?.text,
      access,
      tls: tls && { ...own, clientCa: tls === "mutual" ? ca.cert : undefined },
      allowUnauthenticatedCalls: waiver,
    };
    const check = () => checkClientPorts(ports, "library");
    const exposed = [grpc, http].find((each) => each?.isLocal === false);
    if (exposed === undefined || access !== undefined || tls === "mutual" || waiver === true) {
      expect(check).not.toThrow();
    } else {
      expect(check).toThrow(`${exposed.text} is not a loopback address`);
    }
  }),
  { runs: 1_000 },
);

const tls = { ...own, ca: ca.cert };
const keys = [{ private_key: own.key, cert_chain: own.cert }];
const accepting = (accept: ServerCredentials) => ({
  credentials: { dial: credentials.createSsl(ca.cert, own.key, own.cert), accept },
});
const PEER_SECURITY: readonly [Omit<GrpcPeerOptions, "listen">, isProtected: boolean][] = [
  [{}, false],
  [{ implementation: "grpc-js" }, false],
  [{ tls }, true],
  [{ tls, tlsOptional: true }, false],
  [accepting(ServerCredentials.createInsecure()), false],
  [accepting(ServerCredentials.createSsl(ca.cert, keys, false)), false],
  [accepting(ServerCredentials.createSsl(ca.cert, keys, true)), true],
];

const anySecurity = fc.constantFrom(...PEER_SECURITY);

property(
  "a peer port beyond loopback needs the certificates of its peers, or the waiver",
  fc.property(anyAddress, anySecurity, anyWaiver, (address, [options, isProtected], waiver) => {
    const create = () =>
      grpcTransport({ listen: address.text, ...options, allowInsecurePeer: waiver });
    if (address.isLocal || isProtected || waiver === true) {
      expect(create).not.toThrow();
    } else {
      expect(create).toThrow(`the peer port ${address.text} is not on a loopback address`);
    }
  }),
  { runs: 300 },
);

test.each(["false", "true", 1, null])("the switch %j is refused, even on loopback", (given) => {
  const listen = "127.0.0.1:1";
  const value = given as never;
  expect(() => checkClientPorts({ listen, allowUnauthenticatedCalls: value }, "library")).toThrow(
    /allowUnauthenticatedCalls is .* must be true or false/,
  );
  for (const name of ["allowInsecurePeer", "tlsOptional"]) {
    expect(() => grpcTransport({ listen, tls, [name]: value })).toThrow(
      new RegExp(`${name} is .* must be true or false`),
    );
  }
});
