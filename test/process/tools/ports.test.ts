/** The ports of tests: a server of another test must not get one while its own node is down. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { expect, test } from "vitest";
import { RESERVED_MAX, reservePort, reservePorts } from "../../support/processes/ports.ts";

/** Listens and stops again. Returns the port. */
async function listenOn(port: number): Promise<number> {
  const server = createServer().listen(port, "127.0.0.1");
  await once(server, "listening");
  const address = server.address() as AddressInfo;
  await once(server.close(), "close");
  return address.port;
}

/** Some dozens would be among them by chance. */
async function givenToOthers(ports: readonly number[]): Promise<readonly number[]> {
  const given = new Set<number>();
  for (let turn = 0; turn < 5_000; turn++) given.add(await listenOn(0));
  return ports.filter((port) => given.has(port));
}

test("a reserved port refuses connections", async () => {
  const socket = connect(await reservePort(), "127.0.0.1");
  await expect(once(socket, "connect")).rejects.toThrow("ECONNREFUSED");
});

test.runIf(process.platform === "linux")(
  "the system does not reassign a reserved port, before or after a server uses it",
  async () => {
    const ports = await reservePorts(RESERVED_MAX);
    expect(await givenToOthers(ports)).toEqual([]);
    for (const port of ports) await listenOn(port);
    expect(await givenToOthers(ports)).toEqual([]);
  },
);

test.runIf(process.platform === "linux")(
  `a port is released once ${RESERVED_MAX} others have been reserved`,
  async () => {
    const oldest = await reservePorts(RESERVED_MAX);
    await reservePorts(RESERVED_MAX);
    expect(await givenToOthers(oldest)).not.toEqual([]);
  },
);
