/** Deliberate bugs in changes of the members. */
import type { Mutant } from "./mutant.ts";

const CORE = "src/paxos/core/";
const PREDECESSORS = "src/paxos/node/predecessors.ts";
const GRPC = "src/paxos/transport/grpc.ts";
const ADMISSION = "src/paxos/transport/peer-admission.ts";
const OLD_PEERS = "test/unit/paxos/old-peers.test.ts";
const RESTORED_MEMBER = "test/sim/app/restored-member.test.ts";
const RESTORED_SUCCESSOR = "test/process/recovery/restored-successor.test.ts";

export const MEMBER_MUTANTS: readonly Mutant[] = [
  {
    name: "11: promises are counted by the candidate's own configuration, which may be old (P5)",
    breaks: ["membership"],
    edits: [
      {
        file: `${CORE}candidate.ts`,
        find: "    if (configuration.version > newest.version) newest = configuration;",
        replace:
          "    if (configuration.version > newest.version && replica.node < 0) newest = configuration;",
      },
    ],
    tests: ["test/sim/paxos/scopes.test.ts"],
  },
  {
    name: "13: a configuration takes effect when it is appended (M4)",
    breaks: ["membership"],
    edits: [
      {
        file: `${CORE}state.ts`,
        find: `    if (entry.kind === "config") this.pendingConfig ??= entry.slot;`,
        replace: `    if (entry.kind === "config") {
      this.pendingConfig ??= entry.slot;
      this.#electorate = electorateOf(configurationCodec.decode(entry.payload), this.node);
    }`,
      },
      {
        file: `${CORE}state.ts`,
        find: "import { type Configuration, quorumOf,",
        replace: "import { type Configuration, configurationCodec, quorumOf,",
      },
    ],
  },
  {
    name: "14: two voters change concurrently (M1)",
    breaks: ["membership"],
    edits: [
      {
        file: `${CORE}membership.ts`,
        find: "return [...others, changed].sort(",
        replace: `if (change.type === "promote")
    return members.map((each) => ({ ...each, role: "voter" as const }));
  return [...others, changed].sort(`,
      },
    ],
  },
  {
    name: "M4: removed nodes campaign, although they reach voters with a leader",
    breaks: ["membership"],
    edits: [
      {
        file: `${CORE}candidate.ts`,
        find: `    isVoter(configuration, node, storageId) &&
    probation`,
        replace:
          "    isVoter !== undefined && configuration.version * node > 0 && storageId !== '' &&\n    probation",
      },
      {
        file: `${CORE}election.ts`,
        find: "if (!leaderInReach && mayCampaign(replica, connected))",
        replace: "if (!election.happy && mayCampaign(replica, connected))",
      },
    ],
  },
  {
    name: "22: a snapshot leaves the old configuration in place (S2)",
    breaks: ["membership"],
    edits: [
      {
        file: `${CORE}snapshots.ts`,
        find: "replica.setDecided(meta.slot, meta.configuration);",
        replace: "replica.setDecided(meta.slot, undefined);",
      },
    ],
  },
  {
    name: "31: entries after a configuration are written in another batch than its decision (W6)",
    breaks: ["membership"],
    edits: [
      {
        file: `${CORE}flush.ts`,
        find: "  const image = replica.image();",
        replace: `  const { durable, contents } = replica.images;
  const { decidedThrough, configuration } = contents.inFlight.at(-1)?.image ?? durable;
  const isLate = !idle && replica.configuration !== configuration && replica.log.compactedThrough <= decidedThrough;
  const image = isLate ? { ...replica.image(), decidedThrough, configuration } : replica.image();`,
      },
    ],
  },
  {
    name: "a peer that is too old is admitted (I8)",
    edits: [
      { file: ADMISSION, find: "!identity.formats.includes(PEER_FORMAT_MIN)", replace: "false" },
    ],
    tests: [OLD_PEERS],
  },
  {
    name: "a node that is too old joins (I8)",
    edits: [
      { file: "src/paxos/joining/admission.ts", find: "formats.length > 0", replace: "false" },
    ],
    tests: [OLD_PEERS],
  },
  {
    name: "a recovered cluster only refuses an old node that is too old (I8, M10)",
    breaks: ["retired-files"],
    edits: [
      {
        file: ADMISSION,
        find: "const self = revealPredecessor(this.#self, identity);",
        replace:
          "if (!identity.formats.includes(PEER_FORMAT_MIN)) return undefined; const self = revealPredecessor(this.#self, identity);",
      },
    ],
    tests: ["test/unit/paxos/joining/superseded.test.ts"],
  },
  {
    name: "a restored node starts alongside its running predecessor (M10)",
    breaks: ["retired-files"],
    edits: [{ file: PREDECESSORS, find: "running.length > 0", replace: "running.length < 0" }],
    tests: [RESTORED_MEMBER],
  },
  {
    name: "a refused restore starts once the old nodes have stopped (M10)",
    breaks: ["retired-files"],
    edits: [
      {
        file: "src/paxos/storage/lineage.ts",
        find: "  await checkRefusedRestore(disk, directory);\n",
        replace: "",
      },
    ],
    tests: [RESTORED_MEMBER],
  },
  {
    name: "a restored node probes only at its first attempt to start (M10)",
    breaks: ["retired-files"],
    edits: [
      {
        file: PREDECESSORS,
        find: "self?.address === ALONE.address",
        replace: "self?.address === ALONE.address && storage.boot === 1",
      },
    ],
    tests: [RESTORED_MEMBER],
  },
  {
    name: "a restored node yields to old nodes after it has served (M10)",
    edits: [
      {
        file: PREDECESSORS,
        find: "self?.address === ALONE.address",
        replace: "self !== undefined",
      },
    ],
    tests: [RESTORED_MEMBER],
  },
  {
    name: "a restored node yields to any cluster (M10)",
    edits: [{ file: PREDECESSORS, find: " && hasReplaced(storage, clusterId)", replace: "" }],
    tests: [RESTORED_MEMBER],
  },
  {
    name: "a restored node yields to a silent address (M10)",
    edits: [
      {
        file: PREDECESSORS,
        find: "clusterId !== undefined && hasReplaced",
        replace: "clusterId === undefined || hasReplaced",
      },
    ],
    tests: [RESTORED_MEMBER],
  },
  {
    name: "a restored node probes its stored members instead of its configured peers (M10)",
    breaks: ["retired-files"],
    edits: [
      {
        file: "src/paxos/node/options.ts",
        find: "options.configuredPeers ?? peers",
        replace: "peers",
      },
    ],
    tests: [RESTORED_MEMBER],
  },
  {
    name: "a restored node does not probe the addresses in join (M10)",
    breaks: ["retired-files"],
    edits: [
      { file: PREDECESSORS, find: "[...listed, ...(join?.through ?? [])]", replace: "listed" },
    ],
    tests: [RESTORED_SUCCESSOR],
  },
  {
    name: "a restored node opens its peer port before it probes (M10)",
    breaks: ["retired-files"],
    edits: [
      {
        file: GRPC,
        find: "    const { server, address } = await openPort(listen);\n",
        replace: "",
      },
      {
        file: GRPC,
        find: "    await receiver.beforeListening",
        replace:
          "    const { server, address } = await openPort(listen);\n    await receiver.beforeListening",
      },
    ],
    tests: [RESTORED_SUCCESSOR],
  },
];
