/** `tsoracle admin`, and machines that join with `serve paxos --join`. */
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type Machine, Machines } from "../../../support/processes/machines.ts";
import { type Ended, logLines, type Running } from "../../../support/processes/server-process.ts";
import { locatePem } from "../../../support/tls-fixtures.ts";
import { until } from "../../../support/until.ts";

const clusters: Machines[] = [];
afterAll(() => Promise.all(clusters.map((each) => each.end())));

async function machines(count: number): Promise<Machines> {
  const made = await Machines.of(count);
  clusters.push(made);
  return made;
}

/** What a command has printed, if it ended well. */
async function printed(command: Running): Promise<string> {
  const { code, stdout, stderr } = await command.ended;
  expect(code, stderr).toBe(0);
  return stdout;
}

const summary = ({ code, stdout, stderr }: Ended) => ({ code, stdout, stderr });

describe("the members of a cluster with three founders", () => {
  let cluster: Machines;
  const machine = (number: number): Machine => cluster.node(number);
  const admin = (...args: readonly string[]): Running => cluster.admin(...args);
  /** According to the leader, as in `1, 2, 4 learns`. */
  const members = async (): Promise<string> => {
    const status = await (await cluster.waitForLeader()).status();
    const all = status?.log?.members ?? [];
    return all.map(({ node, voter }) => `${node}${voter ? "" : " learns"}`).join(", ");
  };
  beforeAll(async () => {
    cluster = await machines(7);
    cluster.found(3);
    await cluster.waitForLeader();
    await cluster.allAnswer();
  });

  test("are listed with their addresses and the formats that they read", async () => {
    const leader = await cluster.waitForLeader();
    const [table, json, formats] = await Promise.all([
      printed(admin("members")),
      printed(admin("members", "--json")),
      printed(admin("capabilities")),
    ]);
    expect(table).toContain(`*  ${leader.number}     voter  ${leader.address}`);
    expect(JSON.parse(json)).toMatchObject({
      seenBy: leader.number,
      members: [1, 2, 3].map((id) => ({
        id,
        isVoter: true,
        leads: id === leader.number,
        address: machine(id).address,
        endpoint: machine(id).endpoint,
      })),
    });
    expect(formats).toMatch(/^every member reads format 12/m);
  });

  test("are shown while one of them hangs", async () => {
    const leader = await cluster.waitForLeader();
    const paused = machine(leader.number === 1 ? 2 : 1).process;
    paused.signal("SIGSTOP");
    // to wait for its answer would take longer than the test may
    const table = await printed(admin("members", "--timeout", "1h"));
    paused.signal("SIGCONT");
    expect(table).toContain(`SEEN BY NODE ${leader.number}\n`);
  });

  test("are not changed by an invalid command, which reports the reason", async () => {
    const { address, endpoint } = machine(1);
    const off = machine(7);
    const cases: readonly (readonly [string, number, RegExp])[] = [
      ["promote 9", 3, /^error: node 9 is not a member$/],
      ["remove 9", 3, /^error: node 9 is not a member$/],
      ["replace 1 1", 2, /node 1 cannot replace itself/],
      ["replace 1 9", 3, /node 9 is not a member: `tsoracle admin members` lists the members/],
      ["remove 0", 2, /"0" is not a whole number from 1/],
      ["set-address 1 nowhere", 2, /"nowhere" is not HOST:PORT/],
      [`set-address 1 ${off.address}`, 3, /nothing answers at .*, and node 1 is running at/],
      [`set-address 1 ${endpoint}`, 3, /but not as node 1 .*not the one for clients$/],
      [`set-address 2 ${address}`, 3, /is not the address of node 2: node 1 .* answers there$/],
      [`add-learner ${off.address}`, 3, /ECONNREFUSED.*--join wait/],
      [`add-learner ${endpoint}`, 3, /no answer from .*--join wait/],
    ];
    const got = await Promise.all(cases.map(([command]) => admin(...command.split(" ")).ended));
    for (const [index, [command, code, reason]] of cases.entries()) {
      expect(got[index]?.stderr.trim().split("\n")[0], command).toMatch(reason);
      expect(got[index], command).toMatchObject({ code, stdout: "" });
    }
    // the second is where the nodes reach each other
    for (const [endpoints, reason] of [
      [off.endpoint, /no node responded: .*ECONNREFUSED/],
      [address, /no node responded: .*UNIMPLEMENTED/],
    ] as const) {
      const command = ["admin", "remove", "1", "--endpoints", endpoints];
      expect(await cluster.processes.run(command)).toMatchObject({
        code: 3,
        stderr: expect.stringMatching(reason),
      });
    }
    expect(await members()).toBe("1, 2, 3");
  });

  test("are joined by new machines, which keep their ids over restarts", async () => {
    machine(4).join(cluster.addresses(3));
    expect(await machine(4).memberId()).toBe(4);
    machine(5).join("wait");
    const { process: waiting } = machine(5);
    const command = `\`tsoracle admin add-learner ${machine(5).address}\``;
    await waiting.until(
      "it named the command",
      () => waiting.stderr.includes(command) || undefined,
    );
    for (const _ of ["the first time", "again"]) {
      expect(await printed(admin("add-learner", machine(5).address))).toBe(
        "node 5 has joined as a learner\n",
      );
    }
    expect((await machine(4).stop()).code).toBe(0);
    machine(4).start();
    expect(await machine(4).memberId()).toBe(4);
    expect(await members()).toBe("1, 2, 3, 4 learns, 5 learns");
  });

  test("change while their leader hangs: another one takes over", async () => {
    const leader = await cluster.waitForLeader();
    leader.process.signal("SIGSTOP");
    // only a command that gives up the hanging node ends before the test does
    const changed = await admin("promote", "4", "--timeout", "10m").ended;
    leader.process.signal("SIGCONT");
    expect(summary(changed)).toEqual({ code: 0, stdout: "node 4 is a voter\n", stderr: "" });
    expect(await printed(admin("demote", "4"))).toBe("node 4 is a learner\n");
  });

  test("can move to another address", async () => {
    await machine(5).stop();
    const { address } = machine(6);
    const listen = ["--listen", machine(5).endpoint, "--peer-listen", address];
    await machine(5)
      .start(["--join", "wait", ...listen])
      .logged("cluster-joined");
    expect(await printed(admin("set-address", "5", address))).toBe(
      `the peer address of node 5 is now ${address}\n`,
    );
    await until("the leader reaches it there", async () =>
      (await printed(admin("members"))).match(`5     learner  ${address}.*has the whole log`),
    );
  });

  test("can be promoted, demoted and removed, including the leader", async () => {
    for (const _ of ["the first time", "again"]) {
      expect(await printed(admin("promote", "4"))).toBe("node 4 is a voter\n");
    }
    expect(await printed(admin("demote", "4"))).toBe("node 4 is a learner\n");
    expect(await printed(admin("promote", "4"))).toBe("node 4 is a voter\n");
    const leader = await cluster.waitForLeader();
    const id = `${leader.number}`;
    for (const _ of ["the first time", "again"]) {
      expect(await printed(admin("remove", id))).toBe(`node ${id} has been removed\n`);
    }
    await leader.process.until("it knows", () => /"event":"removed"/.exec(leader.process.stderr));
    expect((await leader.stop()).code).toBe(0);
    expect(await leader.startExpectingExit()).toMatchObject({
      code: 2,
      stderr: expect.stringContaining(`node ${id} was removed from cluster`),
    });
    leader.loseDisk();
  });

  test("cannot be removed while the quorum needs them, until a node with a lost disk is replaced", async () => {
    const leader = await cluster.waitForLeader();
    const voters = (await members()).split(", ").filter((each) => !each.endsWith("learns"));
    const [lost, other] = voters.map((id) => machine(Number(id))).filter((each) => each !== leader);
    if (lost === undefined || other === undefined) throw new Error("three nodes vote");
    await lost.kill();
    lost.loseDisk();
    for (const command of ["remove", "demote"]) {
      expect(summary(await admin(command, `${other.number}`).ended)).toEqual({
        code: 3,
        stdout: "",
        stderr: expect.stringContaining("the cluster would stop. Start those that are down first"),
      });
    }
    lost.start(); // with the same command line
    const { msg } = await lost.process.until("it has joined", () =>
      logLines(lost.process.stderr).find(({ event }) => event === "disk-replaced"),
    );
    expect(msg).toContain(`If the disk of node ${lost.number} is lost, run`);
    const [, command = ""] = /`tsoracle admin (.*)`/.exec(`${msg}`) ?? [];
    expect(command).toBe(`replace ${lost.number} 6`);
    expect(await printed(admin("members"))).toContain(`is lost: tsoracle admin ${command}\n`);
    for (const _ of ["the first time", "again"]) {
      expect(await printed(admin(...command.split(" ")))).toBe(
        `node 6 has replaced node ${lost.number}\n`,
      );
    }
    expect((await lost.stop()).code).toBe(0);
    lost.start();
    expect(await lost.memberId()).toBe(6);
    expect(await members()).toBe(`${[leader.number, other.number].sort().join(", ")}, 5 learns, 6`);
  });
});

test("a server without a cluster has no members", async () => {
  const cluster = await machines(1);
  const server = await cluster.serveAlone();
  for (const command of ["members", "remove 1"]) {
    expect(
      summary(await cluster.processes.run(["admin", ...command.split(" "), "--endpoints", server])),
    ).toEqual({
      code: 2,
      stdout: "",
      stderr:
        "error: this server is not part of a Paxos cluster (`serve paxos`), so it has no members\n",
    });
  }
});

describe("nodes that use TLS", () => {
  const certificate = (name: string): readonly string[] => [
    ...["--peer-tls-cert", locatePem(`nodes/${name}.pem`)],
    ...["--peer-tls-key", locatePem(`nodes/${name}.key`)],
    ...["--peer-tls-ca", locatePem("nodes/authority.pem")],
  ];

  test("admit machines and commands with a certificate of theirs", async () => {
    const cluster = await machines(2);
    cluster.found(1, certificate("node"));
    await cluster.waitForLeader();
    const founder = cluster.node(1);
    const fresh = cluster.node(2);
    // it names another host
    expect(await fresh.join(founder.address, certificate("elsewhere")).ended).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/elsewhere\.example, but must be valid for 127\.0\.0\.1/),
    });
    fresh.join(founder.address, certificate("renewed"));
    expect(await fresh.memberId()).toBe(2);
    for (const [own, reason] of [
      [[], /TLS/],
      [certificate("foreign"), /certificate/],
    ] as const) {
      expect(await cluster.admin("promote", "2", ...own, "--timeout", "2s").ended).toMatchObject({
        code: 3,
        stderr: expect.stringMatching(reason),
      });
    }
    // an administrator's machine is no node, and has no address that a certificate must name
    expect(await printed(cluster.admin("promote", "2", ...certificate("elsewhere")))).toBe(
      "node 2 is a voter\n",
    );
    const misdirected = cluster.admin("set-address", "1", fresh.address, ...certificate("node"));
    expect(await misdirected.ended).toMatchObject({
      code: 3,
      stderr: expect.stringMatching(/is not the address of node 1: node 2 .* answers there/),
    });
  });
});
