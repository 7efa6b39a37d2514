/** Deliberate bugs in changes of the members. */
import type { Mutant } from "./mutant.ts";

const CORE = "src/paxos/core/";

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
    tests: ["test/sim/scopes.test.ts"],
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
];
