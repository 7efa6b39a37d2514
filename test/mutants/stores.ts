/** Deliberate bugs in the etcd and PostgreSQL stores. The latter need PostgreSQL installed. */
import type { Mutant } from "./mutant.ts";

const HEAD = ["test/unit/backends/stores/head.property.test.ts"] as const;
const OUTCOMES = ["test/unit/backends/stores/outcomes.property.test.ts"] as const;
const ETCD_ELECTION = ["test/unit/backends/stores/etcd-election.test.ts"] as const;
const ETCD_IMPORT = ["test/unit/backends/stores/etcd-import.test.ts"] as const;
const PERMISSION = ["test/unit/backends/stores/permission.test.ts"] as const;
const FIRST_START = ["test/process/backends/stores/first-start.test.ts"] as const;
const CHECKSUMS = ["test/unit/backends/stores/checksums.property.test.ts"] as const;
const DAMAGE = ["test/unit/recovery/store-damage.test.ts"] as const;
const POSTGRES = ["test/process/backends/stores/postgres/store.test.ts"] as const;

export const STORE_MUTANTS: readonly Mutant[] = [
  {
    name: "stores: the checksum of an item is ignored",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/shared/items.ts",
        find: "if (!isIntact) throw",
        replace: "if (false) throw",
      },
    ],
    tests: CHECKSUMS,
  },
  {
    name: "stores: the checksum of the head is ignored",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/shared/head.ts",
        find: "isChecked(value) && !matchesField",
        replace: "false && !matchesField",
      },
    ],
    tests: CHECKSUMS,
  },
  {
    name: "stores: a checksum does not cover the key",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/shared/checksums.ts",
        find: "crc32(name)",
        replace: "0",
      },
    ],
    tests: CHECKSUMS,
  },
  {
    name: "stores: a recovery deletes a damaged sequence that is not listed",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/recovery/state/damage.ts",
        find: "unlisted.length > 0 &&",
        replace: "false &&",
      },
    ],
    tests: DAMAGE,
  },
  {
    name: "stores: a damaged sequence resumes below its claims",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/recovery/state/damage.ts",
        find: "if (planned >= next) continue;",
        replace: "continue;",
      },
    ],
    tests: DAMAGE,
  },
  {
    name: "stores: a rollback within an epoch is not noticed",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/shared/head.ts",
        find: " || last.commit < seen.commit",
        replace: "",
      },
    ],
    tests: HEAD,
  },
  {
    name: "stores: a commit that was stored before a takeover is reported as fenced",
    breaks: ["failover", "one-block"],
    edits: [
      {
        file: "src/backends/stores/shared/head.ts",
        find: 'return "committed";',
        replace: 'return isFenced ? "fenced" : "committed";',
      },
    ],
    tests: HEAD,
  },
  {
    name: "stores: a rollback does not block the other servers",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/shared/history.ts",
        find: "await block(evidence)",
        replace: "await Promise.resolve()",
      },
    ],
    tests: ETCD_ELECTION,
  },
  {
    name: "stores: a refusal is final although an earlier copy may still arrive",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/shared/resend.ts",
        find: "isLost || inFlight.size > 0",
        replace: "false",
      },
    ],
    tests: OUTCOMES,
  },
  {
    name: "stores: a claim is not written",
    breaks: ["claims"],
    edits: [
      {
        file: "src/backends/stores/shared/writes.ts",
        find: "write(keys.claim(change.key, change.name), change);",
        replace: "",
      },
    ],
    tests: ["test/unit/backends/stores/etcd-claims.property.test.ts"],
  },
  {
    name: "stores: etcd: a commit ignores the fence",
    breaks: ["failover"],
    edits: [
      {
        file: "src/backends/stores/etcd/chain.ts",
        find: "lastWrittenAt(keys.fence, leadership.fence), ",
        replace: "",
      },
    ],
    tests: OUTCOMES,
  },
  {
    name: "stores: etcd: a delayed copy of a commit is applied again",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/etcd/chain.ts",
        find: ", lastWrittenAt(keys.head, before.revision)",
        replace: "",
      },
    ],
    tests: OUTCOMES,
  },
  {
    name: "stores: etcd: a lost response counts as a refusal",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/etcd/chain.ts",
        find: 'if (fate === "lost") return undefined;',
        replace: 'if (fate === "lost") return notApplied(error);',
      },
    ],
    tests: OUTCOMES,
  },
  {
    name: "stores: etcd: a failed commit shares its number with the next one",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/etcd/chain.ts",
        find: "...before.value, commit: this.#nextNumber()",
        replace: "...before.value, commit: before.value.commit + 1",
      },
    ],
    tests: ["test/unit/backends/stores/etcd-chain.test.ts"],
  },
  {
    name: "stores: etcd: an epoch that began twice is not noticed",
    breaks: ["failover"],
    edits: [
      {
        file: "src/backends/stores/etcd/history.ts",
        find: "fence.instance !== instance",
        replace: "false",
      },
    ],
    tests: ETCD_ELECTION,
  },
  {
    name: "stores: postgres: the role's synchronous_commit is not overridden",
    breaks: ["durability"],
    edits: [
      {
        file: "src/backends/stores/postgres/statements.ts",
        find: "set_config('synchronous_commit', 'on', true) || ",
        replace: "",
      },
    ],
    tests: POSTGRES,
  },
  {
    name: "stores: postgres: a delayed copy of a commit overwrites the items",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/postgres/statements.ts",
        find: "u(k, v) where $2 = (select token from h)",
        replace: "u(k, v) where exists (select from h)",
      },
    ],
    tests: POSTGRES,
  },
  {
    name: "stores: postgres: a restored dump is not noticed",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/postgres/home.ts",
        find: "before.head !== now.head || before.items !== now.items",
        replace: "false",
      },
    ],
    tests: ["test/process/backends/stores/postgres/restore.test.ts"],
  },
  {
    name: "stores: postgres: every failover is assumed to be lossless",
    breaks: ["failover"],
    edits: [
      {
        file: "src/backends/stores/postgres/home.ts",
        find: "|| losslessFailover)",
        replace: "|| true)",
      },
    ],
    tests: ["test/process/backends/stores/postgres/failover.test.ts"],
  },
  {
    name: "stores: postgres: row-level security may hide rows",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/postgres/guard.ts",
        find: "continue when not row_security_active(t);",
        replace: "continue;",
      },
    ],
    tests: ["test/process/backends/stores/postgres/trust.test.ts"],
  },
  {
    name: "stores: a server creates the state without permission",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/shared/permission.ts",
        find: 'create ? "unchecked" : "absent"',
        replace: 'create ? "unchecked" : "granted"',
      },
    ],
    tests: ETCD_ELECTION,
  },
  {
    name: "stores: a used state accepts `create`",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/shared/permission.ts",
        find: 'if (isUsed) throw createUsedError(this.#place.location, "create");',
        replace: "",
      },
    ],
    tests: PERMISSION,
  },
  {
    name: "stores: the permission outlasts a used state",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/shared/permission.ts",
        find: 'if (isUsed) this.#phase = "absent";',
        replace: "",
      },
    ],
    tests: PERMISSION,
  },
  {
    name: "stores: `create` starts a new oracle on sequences without a head",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/shared/permission.ts",
        find: "isUsed: await hasItems()",
        replace: "isUsed: false",
      },
    ],
    tests: PERMISSION,
  },
  {
    name: "stores: etcd: `create` is accepted after an interrupted import",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/etcd/election.ts",
        find: "isBlocked || isUsed(",
        replace: "isUsed(",
      },
    ],
    tests: ETCD_IMPORT,
  },
  {
    name: "stores: etcd: init overwrites a concurrent one",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/etcd/creating.ts",
        find: "[missing(keys.head), lastWrittenAt(keys.fence, fence?.revision ?? 0n)]",
        replace: "[]",
      },
    ],
    tests: ETCD_IMPORT,
  },
  {
    name: "stores: etcd: a failed import releases the servers",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/etcd/importing.ts",
        find: "error instanceof OracleError && !isWriting && held.wasUsable",
        replace: "!isWriting",
      },
    ],
    tests: ETCD_IMPORT,
  },
  {
    name: "stores: postgres: an import does not block the servers first",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/postgres/statements.ts",
        find: "set blocked = $3, beat = beat + 1",
        replace: "set blocked = nullif($3, $3), beat = beat + 1",
      },
    ],
    tests: FIRST_START,
  },
  {
    name: "stores: postgres: init overwrites a state",
    breaks: ["sequences"],
    edits: [
      {
        file: "src/backends/stores/postgres/administration.ts",
        find: "row === undefined || row.head !== undefined || row.blocked",
        replace: "row === undefined || row.blocked",
      },
    ],
    tests: FIRST_START,
  },
  {
    name: "stores: a commit confirms checks that began after it",
    breaks: ["failover"],
    edits: [
      {
        file: "src/oracle/drivers/leader-checks.ts",
        find: "this.#joinable = undefined;\n    return () => this.#settle(earlier, true);",
        replace: "return () => {\n this.#joinable = undefined;\n this.#settle(earlier, true);\n };",
      },
    ],
    tests: ["test/unit/oracle/drivers/store-driver.property.test.ts"],
  },
  {
    name: "secrets: sslmode=require does not verify PostgreSQL",
    edits: [
      {
        file: "src/backends/stores/postgres/target.ts",
        find: 'mode === "require" && sslmode !== "no-verify"',
        replace: "false",
      },
    ],
    tests: ["test/process/backends/postgres-verification.test.ts"],
  },
  {
    name: "secrets: uselibpqcompat turns the log's verification off",
    edits: [
      {
        file: "src/backends/logs/postgres/options.ts",
        find: "&sslmode=verify-full",
        replace: "",
      },
    ],
    tests: ["test/process/backends/postgres-verification.test.ts"],
  },
];
