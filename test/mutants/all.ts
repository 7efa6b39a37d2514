import { APP_MUTANTS } from "./app.ts";
import { ARCHIVE_MUTANTS } from "./archive.ts";
import { BACKLOG_MUTANTS } from "./backlogs.ts";
import { CLAIM_RULE_MUTANTS } from "./claim-rules.ts";
import { CLIENT_MUTANTS } from "./clients.ts";
import { COMMAND_MUTANTS } from "./command.ts";
import { CROSSING_MUTANTS } from "./crossings.ts";
import { DEPLOY_MUTANTS } from "./deploy.ts";
import { DISK_MUTANTS } from "./disk.ts";
import { EMBEDDED_MUTANTS } from "./embedded.ts";
import { ENVELOPE_MUTANTS } from "./envelope.ts";
import { FAILOVER_MUTANTS } from "./failover.ts";
import { FIRST_START_MUTANTS } from "./first-start.ts";
import { GUARANTEES } from "./guarantees.ts";
import { HANDOVER_MUTANTS } from "./handover.ts";
import { HOST_LOG_MUTANTS } from "./host-log.ts";
import { IMPORT_MUTANTS } from "./imports.ts";
import { KAFKA_MUTANTS } from "./kafka.ts";
import { LANE_MUTANTS } from "./lanes.ts";
import { LEAD_MUTANTS } from "./leads.ts";
import { LEASE_MUTANTS } from "./leases.ts";
import { LIST_MUTANTS } from "./lists.ts";
import { LOG_MUTANTS } from "./logs.ts";
import { LOSS_MUTANTS } from "./losses.ts";
import { MEMBER_MUTANTS } from "./members.ts";
import type { Mutant } from "./mutant.ts";
import { NEW_KEY_MUTANTS } from "./new-keys.ts";
import { NODE_MUTANTS } from "./node.ts";
import { NUMBERING_MUTANTS } from "./numbering.ts";
import { OPTION_MUTANTS } from "./options.ts";
import { ORACLE_MUTANTS } from "./oracle.ts";
import { PORT_MUTANTS } from "./ports.ts";
import { PROTOCOL_MUTANTS } from "./protocol.ts";
import { REPAIR_MUTANTS } from "./repairs.ts";
import { REPEAT_MUTANTS } from "./repeats.ts";
import { REPLICA_MUTANTS } from "./replicas.ts";
import { REQUEST_MUTANTS } from "./requests.ts";
import { REUSE_MUTANTS } from "./reuse.ts";
import { SALVAGE_MUTANTS } from "./salvage.ts";
import { SLIP_MUTANTS } from "./slips.ts";
import { SLOWNESS_MUTANTS } from "./slowness.ts";
import { STACK_MUTANTS } from "./stack.ts";
import { STATUS_MUTANTS } from "./status.ts";
import { STORE_MUTANTS } from "./stores.ts";
import { TAIL_MUTANTS } from "./tails.ts";
import { TEST_KIT_MUTANTS } from "./test-kit.ts";
import { TIMING_MUTANTS } from "./timing.ts";
import { TURN_MUTANTS } from "./turns.ts";
import { WITNESS_MUTANTS } from "./witness.ts";

/** The mutants, by the name of their file. */
export const GROUPS: Readonly<Record<string, readonly Mutant[]>> = {
  protocol: PROTOCOL_MUTANTS,
  replicas: REPLICA_MUTANTS,
  slowness: SLOWNESS_MUTANTS,
  timing: TIMING_MUTANTS,
  members: MEMBER_MUTANTS,
  node: NODE_MUTANTS,
  "first-start": FIRST_START_MUTANTS,
  imports: IMPORT_MUTANTS,
  lists: LIST_MUTANTS,
  oracle: ORACLE_MUTANTS,
  envelope: ENVELOPE_MUTANTS,
  witness: WITNESS_MUTANTS,
  stack: STACK_MUTANTS,
  failover: FAILOVER_MUTANTS,
  reuse: REUSE_MUTANTS,
  leases: LEASE_MUTANTS,
  app: APP_MUTANTS,
  "claim-rules": CLAIM_RULE_MUTANTS,
  backlogs: BACKLOG_MUTANTS,
  repeats: REPEAT_MUTANTS,
  archive: ARCHIVE_MUTANTS,
  losses: LOSS_MUTANTS,
  tails: TAIL_MUTANTS,
  repairs: REPAIR_MUTANTS,
  "host-log": HOST_LOG_MUTANTS,
  embedded: EMBEDDED_MUTANTS,
  salvage: SALVAGE_MUTANTS,
  handover: HANDOVER_MUTANTS,
  kafka: KAFKA_MUTANTS,
  logs: LOG_MUTANTS,
  clients: CLIENT_MUTANTS,
  "new-keys": NEW_KEY_MUTANTS,
  lanes: LANE_MUTANTS,
  crossings: CROSSING_MUTANTS,
  leads: LEAD_MUTANTS,
  slips: SLIP_MUTANTS,
  options: OPTION_MUTANTS,
  numbering: NUMBERING_MUTANTS,
  turns: TURN_MUTANTS,
  disk: DISK_MUTANTS,
  stores: STORE_MUTANTS,
  ports: PORT_MUTANTS,
  requests: REQUEST_MUTANTS,
  status: STATUS_MUTANTS,
  command: COMMAND_MUTANTS,
  deploy: DEPLOY_MUTANTS,
  "test-kit": TEST_KIT_MUTANTS,
};

export const MUTANTS: readonly Mutant[] = Object.values(GROUPS).flat();

/** Implements `--only`. Each filter is a part of a mutant's name, or the title of a guarantee. */
export function selectMutants(filters: readonly string[]): readonly Mutant[] {
  return MUTANTS.filter((mutant) =>
    filters.some((filter) => mutant.name.includes(filter) || breaksGuarantee(mutant, filter)),
  );
}

/** Backticks in the title are optional, because a shell would interpret them. */
function breaksGuarantee({ breaks = [] }: Mutant, title: string): boolean {
  return breaks.some((key) => GUARANTEES[key].replaceAll("`", "") === title.replaceAll("`", ""));
}
