/** How many learners a cluster takes, as the member sees it that is asked. */
import { expect, test } from "vitest";
import type { NodeId, Slot } from "../../../../src/lib/base/ids.ts";
import { FORMATS } from "../../../../src/lib/base/member-formats.ts";
import type {
  Configuration,
  Member,
  MemberChange,
} from "../../../../src/paxos/core/model/configuration.ts";
import { answerQuestion } from "../../../../src/paxos/joining/admission.ts";
import { answerCodec, questionCodec } from "../../../../src/paxos/joining/messages.ts";

const idOf = (id: number): string => id.toString(16).padStart(32, "0");
const member = (id: number, role: Member["role"]): Member => ({
  id: id as NodeId,
  storageId: idOf(id),
  role,
  address: `node-${id}:7000`,
  prio: 0,
});

/** Asks a leader with 16 learners to add a new disk. @returns its answer, and what it changed */
async function join(address: string) {
  const members = Array.from({ length: 17 }, (_, index) =>
    member(index + 1, index === 0 ? "voter" : "learner"),
  );
  let configuration: Configuration = {
    version: 17,
    slot: 17 as Slot,
    members,
    nextNodeId: 18 as NodeId,
  };
  const changes: MemberChange["type"][] = [];
  const question = {
    type: "join",
    node: 0 as NodeId,
    storageId: idOf(99),
    address,
    channels: [],
    formats: FORMATS,
  } as const;
  const answer = await answerQuestion(
    {
      clusterId: idOf(7),
      invite: () => false,
      refusalOf: () => undefined,
      onIncompatible: () => undefined,
      member: {
        charter: { clusterId: idOf(7), founders: [{ ...member(1, "voter") }] },
        get configuration() {
          return configuration;
        },
        channels: [],
        leader: "here",
        hasSpoken: () => false,
        handOver: async () => false,
        change: async (wanted) => {
          changes.push(wanted.type);
          const kept = configuration.members.filter(
            ({ id }) => wanted.type !== "remove" || id !== wanted.id,
          );
          const added = { ...member(18, "learner"), storageId: idOf(99), address };
          configuration = {
            ...configuration,
            members: wanted.type === "remove" ? kept : [...kept, added],
            nextNodeId: 19 as NodeId,
          };
          return { type: "changed", configuration };
        },
      },
    },
    questionCodec.encode(question),
    () => undefined,
  );
  return { answer: answerCodec.decode(answer), changes };
}

test("a 17th learner is refused, and told how to make room", async () => {
  expect(await join("node-18:7000")).toEqual({
    answer: {
      type: "refused",
      kind: "final",
      detail: expect.stringMatching(/16 learners already: remove .* `tsoracle admin remove`/),
    },
    changes: [],
  });
});

test("a disk that replaces that of a learner is admitted, although there are 16 learners", async () => {
  expect(await join("node-5:7000")).toMatchObject({
    answer: { type: "joined", node: 18 },
    changes: ["remove", "add-learner"],
  });
});
