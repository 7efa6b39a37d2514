/** Rule M11: what a certificate from the peer CA may do on the peer port and the admin port. */
import { readFileSync } from "node:fs";
import { afterEach, describe, expect, test } from "vitest";
import type { NodeId } from "../../../src/lib/base/ids.ts";
import { type LogFields, silentLogger } from "../../../src/lib/base/logger.ts";
import { FORMATS } from "../../../src/lib/base/member-formats.ts";
import type { MemberChange } from "../../../src/paxos/core/model/configuration.ts";
import {
  type Answer,
  answerCodec,
  OPERATIONS,
  type Question,
  questionCodec,
} from "../../../src/paxos/joining/messages.ts";
import { PeerAccess } from "../../../src/paxos/joining/peer-access.ts";
import { PaxosNode } from "../../../src/paxos/node/node.ts";
import type { PaxosNodeOptions } from "../../../src/paxos/node/options.ts";
import { MemoryVolume, openMemory } from "../../../src/paxos/storage/memory.ts";
import { grpcTransport } from "../../../src/paxos/transport/grpc.ts";
import { askNode } from "../../../src/paxos/transport/outside.ts";
import type { PeerIdentity } from "../../../src/paxos/transport/transport.ts";
import { parseAccess } from "../../../src/server/access/rules.ts";
import { adminMethods } from "../../../src/server/rpc/admin-service.ts";
import { type Holder, tlsOf } from "../../support/member-certificates.ts";
import { TallyMachine } from "../../support/paxos/tally-machine.ts";
import { reservePorts } from "../../support/processes/ports.ts";
import { until } from "../../support/until.ts";
import { identityOf, ReceivedLog } from "../../support/wire/peer-raw.ts";

const USERS = parseAccess(
  JSON.stringify({
    operator: { certificates: ["operator.example"], admin: true },
    shop: { certificates: ["shop.example"], take: [""], forward: true },
  }),
);

/** Who may use each operation when the node has access rules. */
const RULES = {
  frames: {
    hello: "known node or admin",
    messages: "after hello",
    forming: "after hello",
    bye: "after hello",
    question: "by its type",
  },
  questions: {
    member: "any certificate",
    join: "certificate for its own host",
    invite: "known node or admin",
    change: "by its type",
    "add-learner": "voter or admin",
    promote: "voter or admin",
    demote: "voter or admin",
    remove: "voter or admin",
    "set-address": "voter or admin",
  },
  // `test/process/cli/serve/admin-listen.test.ts` calls these.
  adminPort: {
    ListMembers: "anyone, read-only",
    ReportCapabilities: "anyone, read-only",
    AddLearner: "nobody",
    Promote: "nobody",
    RemoveNode: "nobody",
    ActivateFormat: "nobody",
  },
} as const;

const DISK = "9".repeat(32);
const id = (node: number): NodeId => node as NodeId;

const opened: { close(): Promise<void> }[] = [];
afterEach(async () => {
  await Promise.all(opened.splice(0).map((each) => each.close()));
});

interface Started {
  readonly node: PaxosNode;
  readonly address: string;
  readonly warnings: LogFields[];
}

async function reserveAddress(host = "127.0.0.1"): Promise<string> {
  return `${host}:${(await reservePorts(1))[0]}`;
}

async function start(
  address: string,
  options: Partial<PaxosNodeOptions>,
  { founder, volume = new MemoryVolume() }: { founder?: number; volume?: MemoryVolume } = {},
): Promise<Started> {
  const warnings: LogFields[] = [];
  const node = await PaxosNode.start({
    storage: await openMemory({ volume, node: founder, join: options.join !== undefined }),
    transport: grpcTransport({
      listen: address.replace("localhost", "127.0.0.1"),
      tls: tlsOf(address.startsWith("localhost") ? "newcomer" : "node"),
    }),
    machine: new TallyMachine(),
    logger: { ...silentLogger, warn: (fields, msg) => warnings.push({ ...fields, msg }) },
    access: () => USERS,
    ...options,
  });
  opened.push(node);
  return { node, address, warnings };
}

/** Starts a sole voter, which cannot lose its leadership on a loaded machine. */
async function startLeader(options: Partial<PaxosNodeOptions> = {}): Promise<Started> {
  const address = await reserveAddress();
  const leader = await start(
    address,
    { peers: `1=${address}`, init: true, ...options },
    { founder: 1 },
  );
  for await (const { role } of leader.node.leadership()) if (role === "leader") break;
  return leader;
}

async function join(through: Started, host: string, volume = new MemoryVolume()): Promise<Started> {
  const address = await reserveAddress(host);
  const learner = await start(address, { join: { through: through.address, address } }, { volume });
  await until("it is a member", () =>
    rolesOf(learner).some((each) => each.startsWith(`${learner.node.node} `)) ? true : undefined,
  );
  return learner;
}

const rolesOf = ({ node }: Started): readonly string[] =>
  node.status().members.map((member) => `${member.id} ${member.role} ${member.address}`);

/** Retries while the node says that a retry may succeed. */
function ask(holder: Holder, { address }: Started, question: Question): Promise<Answer> {
  return until(`a final answer to ${question.type}`, async () => {
    const request = { address, bytes: questionCodec.encode(question), timeoutMs: 30_000 };
    const answer = answerCodec.decode(await askNode(request, tlsOf(holder)));
    return answer.type === "refused" && answer.kind !== "final" ? undefined : answer;
  });
}

const change = (holder: Holder, at: Started, wanted: MemberChange): Promise<Answer> =>
  ask(holder, at, { type: "change", change: wanted });

const denied = (name: string) => ({
  type: "refused",
  kind: "final",
  detail: expect.stringMatching(new RegExp(`DNS:${name} may not .*"admin": true`)),
});

test("every operation on the peer port and the admin port has a rule", () => {
  const proto = readFileSync(
    new URL("../../../proto/tsoracle/paxos/v1/peer.proto", import.meta.url),
    "utf8",
  );
  expect(proto.match(/^ +rpc \w+/gm)).toEqual(["  rpc Connect"]);
  const request = /^message ConnectRequest \{.*?^\}/ms.exec(proto)?.[0] ?? "";
  const frames = [...request.matchAll(/(\w+) = \d+;/g)].map(([, name]) => name);
  const methods = adminMethods(() => undefined).map(({ path }) => path.split("/").at(-1));
  expect(frames.toSorted()).toEqual(Object.keys(RULES.frames).toSorted());
  expect(OPERATIONS.toSorted()).toEqual(Object.keys(RULES.questions).toSorted());
  expect(methods.toSorted()).toEqual(Object.keys(RULES.adminPort).toSorted());
});

describe("with access rules", () => {
  test("only a voter or an administrator changes the members", async () => {
    const leader = await startLeader();
    const learner = await join(leader, "localhost");
    const address = await reserveAddress();
    const changes: readonly MemberChange[] = [
      { type: "add-learner", storageId: DISK, address },
      { type: "set-address", id: id(3), address: await reserveAddress() },
      { type: "remove", id: id(3) },
      { type: "demote", id: id(2) },
      { type: "promote", id: id(2) },
    ];
    const restricted = Object.entries(RULES.questions).filter(([, r]) => r === "voter or admin");
    expect(changes.map(({ type }) => type).toSorted()).toEqual(
      restricted.map(([type]) => type).toSorted(),
    );
    for (const [index, wanted] of changes.entries()) {
      const before = rolesOf(leader);
      expect(await change("shop", leader, wanted)).toEqual(denied("shop.example"));
      expect(await change("newcomer", leader, wanted), "a learner").toEqual(denied("localhost"));
      expect(rolesOf(leader)).toEqual(before);
      const answer = await change(index % 2 === 0 ? "operator" : "node", leader, wanted);
      // Once there are two voters, the leadership may move.
      expect(answer.type).toMatch(wanted.type === "promote" ? /changed|elsewhere/ : /changed/);
    }
    expect(rolesOf(leader)).toEqual([`1 voter ${leader.address}`, `2 voter ${learner.address}`]);
    expect(leader.warnings).toContainEqual(
      expect.objectContaining({ event: "member-change-denied", certificate: "DNS:shop.example" }),
    );
  });

  test("a follower redirects a change, and does not forward it under its own certificate", async () => {
    const leader = await startLeader();
    const follower = await join(leader, "127.0.0.1");
    expect(await change("shop", follower, { type: "remove", id: id(2) })).toEqual({
      type: "elsewhere",
      leader: leader.address,
    });
    expect(rolesOf(leader)).toHaveLength(2);
  });

  test("any certificate may ask for the cluster's ID, but may join only at its own host", async () => {
    const leader = await startLeader();
    expect(await ask("shop", leader, { type: "member" })).toMatchObject({ type: "member" });
    const disk = { node: id(0), storageId: DISK, channels: [], formats: FORMATS };
    const address = await reserveAddress();
    expect(await ask("shop", leader, { type: "join", ...disk, address })).toMatchObject({
      type: "refused",
    });
    expect(rolesOf(leader)).toHaveLength(1);
  });

  test.each<Holder>(["operator", "newcomer"])(
    "a node that waits to join follows an invitation from %s, but not from an application",
    async (holder) => {
      const leader = await startLeader();
      const address = await reserveAddress("localhost");
      const waiting = await start(address, { join: { address } });
      const invitation = { type: "invite", members: [leader.address] } as const;
      expect(await ask("shop", waiting, invitation)).toEqual(denied("shop.example"));
      expect(rolesOf(leader)).toHaveLength(1);
      expect(await ask(holder, waiting, invitation)).toEqual({ type: "invited" });
      await until("it has joined", () => rolesOf(leader).length === 2 || undefined);
    },
  );

  test.each<[string, (clusterId: string) => Partial<PeerIdentity>]>([
    ["as a member that the node does not know yet", (clusterId) => ({ clusterId })],
    ["as a node of a recovered cluster", (clusterId) => ({ predecessors: [clusterId] })],
  ])("a certificate for another host cannot connect %s", async (_, identity) => {
    const leader = await startLeader();
    const address = await reserveAddress("localhost");
    const listen = address.replace("localhost", "127.0.0.1");
    const transport = await grpcTransport({ listen, tls: tlsOf("newcomer") })(
      { ...identityOf(9), address, ...identity(leader.node.status().clusterId ?? "") },
      new ReceivedLog(),
    );
    opened.push(transport);
    transport.setPeers(new Map([[id(1), leader.address]]));
    const problem = await until("it is refused", () => {
      const found = transport.links()[0]?.problem;
      return found?.fault === "unreachable" ? undefined : found;
    });
    expect(problem.detail).toContain(
      "DNS:localhost, is not valid for the host of any known member",
    );
    expect(transport.links()[0]?.open).toEqual([]);
    expect(await leader.node.propose(Buffer.from("a1"))).toMatchObject({ type: "applied" });
  });

  test("a node that was down catches up from a leader that joined in the meantime", async () => {
    const first = await startLeader();
    const volume = new MemoryVolume();
    const absent = await join(first, "127.0.0.1", volume);
    // Otherwise it would ask to join again after its restart, and learn the members that way.
    await until("it has stored its configuration", () =>
      volume.held.image?.configuration.members.find((member) => member.id === 2),
    );
    await absent.node.close();
    const newcomer = await join(first, "localhost");
    await change("operator", first, { type: "promote", id: id(3) });
    await until("node 1 is a learner", async () => {
      const leads = await leaderAmong(first, newcomer);
      const answer = await change("operator", leads, { type: "demote", id: id(1) });
      return answer.type === "changed" || undefined;
    });
    const { address } = absent;
    const back = await start(address, { join: { through: first.address, address } }, { volume });
    await until("it follows node 3", () => back.node.status().leader === 3 || undefined);
    await until(
      "it has caught up",
      () => `${rolesOf(back)}` === `${rolesOf(newcomer)}` || undefined,
    );
  });
});

test("without access rules, any certificate changes the members, and causes a warning", async () => {
  const leader = await startLeader({ access: undefined });
  const events = () => leader.warnings.filter(({ event }) => event === "member-change-unchecked");
  const address = await reserveAddress();
  await change("node", leader, { type: "add-learner", storageId: DISK, address });
  expect(events()).toEqual([]);
  expect(await change("shop", leader, { type: "remove", id: id(2) })).toMatchObject({
    type: "changed",
  });
  expect(events()).toMatchObject([{ certificate: "DNS:shop.example" }]);
});

test("a warning is logged at most every 10 s, with the number that were left out", () => {
  let now = 0;
  const logged: LogFields[] = [];
  const logger = { ...silentLogger, warn: (fields: LogFields) => logged.push(fields) };
  const access = new PeerAccess({ rules: () => undefined, logger, now: () => now });
  const certificate = Buffer.from(tlsOf("shop").cert);
  for (; now <= 10_000; now += 100) {
    access.refusalOf("change", { certificate, certificateFault: () => "another name" }, ["a:1"]);
  }
  expect(logged).toMatchObject([{ suppressed: 0 }, { suppressed: 99 }]);
});

function leaderAmong(...nodes: readonly Started[]): Promise<Started> {
  return until("a leader", () => nodes.find(({ node }) => node.status().leader === node.node));
}
