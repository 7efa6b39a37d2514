/** The public types with which an application defines a machine. */

import type { Timestamp } from "../oracle/rules/timestamp.ts";
import type { IndexDeclarations, Indexed } from "./tables/index-view.ts";
import type { Key } from "./tables/keys.ts";
import type { ReadonlyTable, Table } from "./tables/table.ts";

/**
 * The declaration of a table, as returned by `table`.
 * @category Start here
 */
export interface TableDeclaration<K extends Key = Key, Row = unknown, I = unknown> {
  readonly kind: "table";
  /** The table's indexes, by name. */
  readonly indexes?: I;
  /** The name under which the rows are stored, if it is not the name in `state`. */
  readonly storedName?: string | undefined;
  /** The types of the keys and rows. This field exists only for the compiler, and is never set. */
  readonly types?: { readonly key: K; readonly row: Row };
}

/** A {@link TableDeclaration} from which one with indexes can be derived. */
export interface IndexableDeclaration<K extends Key, Row, I = unknown>
  extends TableDeclaration<K, Row, I> {
  /**
   * Returns a declaration of the same rows, with exactly these indexes.
   *
   * Changing an index's name, fields or `unique` builds a new one. If you rename a unique index or
   * reorder its fields, the old one stays until the new one is built, and both need memory. A node
   * with a new index becomes ready only after the build. A command that waits for the build also
   * delays its node's later calls to the machine.
   *
   * A unique index also refuses the calls of nodes whose release does not declare it. To swap the
   * unique values of two rows, delete one of them first.
   */
  indexed<const Next extends IndexDeclarations<Row>>(
    indexes: Next,
  ): IndexableDeclaration<K, Row, Next>;
  /**
   * Returns a declaration whose rows are stored under `name`, whatever its name in `state` is. To
   * rename a table, pass its old name, and keep it in every later release.
   *
   * An empty table can be renamed without this method, but once it has rows, a node with the old
   * release stops.
   */
  storedAs(name: string): IndexableDeclaration<K, Row, I>;
}

/** The tables of a machine, by name. */
export type StateDeclaration = Readonly<Record<string, TableDeclaration>>;

/** The tables that a command receives. */
export type State<S extends StateDeclaration> = {
  readonly [Name in keyof S]: S[Name] extends TableDeclaration<infer K, infer Row, infer I>
    ? Table<K, Row> & Indexed<K, Row, I>
    : never;
};

/** The tables that a read receives. */
export type ReadonlyState<S extends StateDeclaration> = {
  readonly [Name in keyof S]: S[Name] extends TableDeclaration<infer K, infer Row, infer I>
    ? ReadonlyTable<K, Row> & Indexed<K, Row, I>
    : never;
};

/**
 * The oracle, as a command sees it. It can be used only until the command returns.
 * @category Start here
 */
export interface Transaction {
  /**
   * The command's timestamp. It is above every timestamp that was received before the call began,
   * and below every one requested after the call returned. After a restart, a leader change or a
   * restore, its physical part can be minutes ahead of the wall clock.
   */
  readonly timestamp: Timestamp;
  /**
   * The leader's wall clock. Use it for dates. Unlike `timestamp`, it can step backwards. Every
   * read returns a new copy. Calls that run together have the same value.
   */
  readonly now: Date;
  /**
   * The name in the access rules of the user who made the call from another process. It is
   * undefined for a call through `node.machines`, and for every call if there are no access rules.
   */
  readonly user?: string | undefined;
  /**
   * Allocates the next number of a gapless sequence. If the command throws, the number is not used.
   * @param options `first` is the first number if the sequence does not exist yet (default 0).
   * `count` allocates that many consecutive numbers, of which the lowest is returned (default 1,
   * at most `oracle.limits.maxCount`).
   * @throws OracleError TSO_LIMIT_REACHED, or TSO_INVALID_ARGUMENT, also for a new key that looks
   * accidental, such as "invoices/undefined" or one with padding. `initSeq` creates such a key.
   */
  nextNumber(
    key: string,
    options?: { readonly first?: bigint | undefined; readonly count?: number | undefined },
  ): bigint;
  /**
   * Throws an error that rolls the command back. The caller receives TSO_COMMAND_REFUSED.
   * @param options becomes `error.refusal`. `data` can be any value that a row can have.
   */
  refuse(
    message: string,
    options?: { readonly code?: string | undefined; readonly data?: unknown },
  ): never;
}

/** The third argument of a query, after the tables and the input. */
export type QueryContext = Pick<Transaction, "user" | "refuse">;

/** Any value except a promise. */
export type Synchronous =
  void | null | boolean | number | bigint | string | (object & { readonly then?: never });

/** The commands of a machine, by name. Each is a synchronous function without side effects. */
export type Commands<S extends StateDeclaration> = Readonly<
  Record<string, (state: State<S>, input: never, tx: Transaction) => Synchronous>
>;

/** The queries of a machine, by name. Each is a synchronous function that only reads the tables. */
export type Queries<S extends StateDeclaration> = Readonly<
  Record<string, (state: ReadonlyState<S>, input: never, context: QueryContext) => Synchronous>
>;

/**
 * The input that callers of a command pass. It is `unknown` if the command does not declare one.
 */
export type InputOf<Command> = Command extends (
  state: never,
  input: infer I,
  tx: never,
  types: infer Types,
) => unknown
  ? NonNullable<Types> extends { readonly input: infer Given }
    ? Given
    : [I] extends [never]
      ? unknown
      : I
  : never;

/** A Standard Schema validator, such as a schema of Zod, Valibot or ArkType. */
export interface InputSchema<Output = unknown> {
  readonly "~standard": {
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
  };
}

/** The result of an {@link InputSchema}. */
export type SchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | {
      readonly issues: readonly {
        readonly message: string;
        readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
      }[];
    };

/** The argument of `defineMachine`. */
export interface MachineOptions<
  S extends StateDeclaration,
  C,
  Before extends StateDeclaration,
  Q = unknown,
> {
  /** The tables. All rows are kept in memory on every node. */
  readonly state: S;
  /**
   * The stored names of tables that this release no longer needs. Without this list, a release that
   * loses a table with rows and adds another one is refused as a rename. The rows stay, for a
   * rollback, until the next version is activated. A version must declare or list each table of
   * `previous`, and its `migrate` can still read a listed one.
   *
   * With `embedMachines`, a unique index stays in force until this list has its table, or has the
   * index as `TABLE.INDEX`. `startNode` drops an index once no member declares it.
   */
  readonly dropped?: readonly string[] | undefined;
  /** The commands. Editing one changes only later calls, and never the stored data. */
  readonly commands: C;
  /**
   * Named reads, for `node.queries` and for other processes. They are linearizable and write
   * nothing to the log. A result can be any value that a row can have, of at most 256 KiB. A query
   * cannot have the name of a command, and needs no activation.
   *
   * A query runs on the node that receives it, which serves nothing else meanwhile.
   */
  readonly queries?: Q | undefined;
  /**
   * The names of this release's features, such as a new field of an input. A call with the option
   * `requires` fails with TSO_NOT_ACTIVE until every member lists that name.
   */
  readonly features?: readonly string[] | undefined;
  /**
   * The keys of sequences that this machine's commands share with clients, as while a series moves
   * from one to the other. A final `*` matches any rest of a key.
   *
   * Any other sequence refuses `getSeq` once a command has used it, because the client's number
   * would have no row. The leader's release decides.
   */
  readonly sharedSequences?: readonly string[] | undefined;
  /**
   * Keeps the latest changes, for consumers, `node.changes` and reverts. Write `feed: {}`.
   *
   * The deletion of a missing row takes room too, because reverts need it, but no consumer receives
   * it.
   */
  readonly feed?:
    | {
        /**
         * The memory for changes that no consumer is waiting for, on every node. It is at least
         * 1024, and all of it counts towards `maxStateBytes`. All feeds together can declare half of
         * that limit. The highest value of all members applies.
         * @defaultValue 16 MiB, or a sixteenth of `maxStateBytes` divided by the number of machines
         * if that is less
         */
        readonly retentionBytes?: number | undefined;
      }
    | undefined;
  /**
   * The number of days after which the leader deletes a claim, which must be at least 1. A later
   * call with that claim runs again, so choose a time that no retry and no error of a clock reaches.
   * @defaultValue claims are kept, and count towards `maxStateBytes`
   */
  readonly keepClaimsDays?: number | undefined;
  /** The version of this definition. It must be above that of `previous`. @defaultValue 1 */
  readonly version?: number | undefined;
  /**
   * The definition of the version before this one.
   *
   * It can be dropped once `canDropPrevious` is true in the status, which takes two snapshots on
   * every member.
   */
  readonly previous?: Machine<Before, unknown> | undefined;
  /**
   * The tables of `previous` whose rows this version changes. All its other tables can be read
   * during the rollout. Without this list, only those that reuse their declaration can. A migration
   * fails if it writes to an existing table that the list omits.
   */
  readonly changedTables?: readonly NoInfer<keyof S & string>[] | undefined;
  /**
   * Converts the state when this version is activated. Each table of `state` starts with the rows
   * of the previous table of the same stored name. If this function throws, the previous version
   * stays active.
   */
  readonly migrate?:
    | ((state: State<S>, previous: ReadonlyState<Before>) => void | undefined)
    | undefined;
}

/**
 * A machine definition, as returned by `defineMachine`. It holds no state.
 * @category Start here
 */
export interface Machine<S extends StateDeclaration = StateDeclaration, C = unknown, Q = unknown> {
  /** The version of this definition. */
  readonly version: number;
  readonly state: S;
  readonly commands: C;
  readonly queries?: Q;
}
