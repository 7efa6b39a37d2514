/** Runs a definition as the state machine of one channel. */
import { OracleError } from "../../base/errors.ts";
import { unreachable } from "../../base/invariant.ts";
import type { AppliedAt, RestoreSink, SnapshotView, StateMachine } from "../../log.ts";
import type { OracleMachine } from "../../oracle/rules/machine.ts";
import { timestamp } from "../../oracle/rules/timestamp.ts";
import type { Definition, Tables } from "./definition.ts";
import { type Batch, type Call, type Capabilities, entryCodec, type Hashes } from "./entries.ts";
import {
  type CallResult,
  cloneState,
  createState,
  encodeState,
  type MachineState,
  openRows,
  restoreChunk,
  type Session,
} from "./state.ts";
import { type Scope, TableView } from "./table.ts";
import { describeThrown, runCommand, runMigration } from "./transaction.ts";

const CHECKS_KEPT = 16;
const NO_RESULT = new Uint8Array();

/** Results are kept in the sessions, because the calling node need not be the proposer. */
export class DefinedMachine implements StateMachine {
  readonly name: string;
  /** The newest definition. Its earlier versions apply the entries from before its activation. */
  readonly definition: Definition;
  readonly #oracle: OracleMachine;
  #state = createState();
  /** Called after each entry and each restore. It must not throw. */
  onChange: () => void = () => undefined;
  /** True until the node has applied everything that was decided before it started. */
  isReplaying = true;
  /** A check at which the replay had other rows or results than the original run, until it is logged. */
  replayDiffersAt: number | undefined;

  /** @param oracle the oracle in the same envelope */
  constructor(name: string, definition: Definition, oracle: OracleMachine) {
    this.name = name;
    this.definition = definition;
    this.#oracle = oracle;
  }

  get state(): Readonly<MachineState> {
    return this.#state;
  }

  /** @throws OracleError TSO_WRONG_FORMAT if the entry needs a version or command that is missing */
  apply(bytes: Uint8Array, at: AppliedAt): Uint8Array {
    const entry = entryCodec.decode(bytes);
    const state = this.#state;
    switch (entry.type) {
      case "calls":
        this.#applyCalls(entry.batch, entry.timestamp, at);
        break;
      case "activate":
        if (entry.from === state.active.version) this.#activate(entry.to, at);
        break;
      case "check":
        this.#check(entry, at);
        break;
      default:
        return unreachable(entry);
    }
    state.isChecked = entry.type === "check";
    this.onChange();
    return NO_RESULT;
  }

  capture(): SnapshotView {
    const state = cloneState(this.#state);
    return { chunks: () => encodeState(state), release: () => undefined };
  }

  stage(): RestoreSink {
    const state = createState();
    const discard = (): void => undefined;
    const install = (): void => {
      this.#state = state;
      this.onChange();
    };
    return {
      write: (chunk) => restoreChunk(state, chunk),
      finish: () => {
        if (state.active.version !== 0) this.#findVersion(state.active.version);
        return { install, discard };
      },
      discard,
    };
  }

  /**
   * Returns the tables of the newest definition. Accessing one that the active version declares
   * differently throws, because its rows do not have the declared type yet.
   */
  openTables(scope: Scope): Tables {
    const { version } = this.#state.active;
    const active = version === 0 ? this.definition : this.#findVersion(version);
    const tables = {};
    for (const [name, declaration] of Object.entries(this.definition.state)) {
      const get = (): TableView => {
        if (active.state[name] === declaration)
          return new TableView(name, openRows(this.#state, name), scope);
        throw new OracleError(
          "TSO_NOT_ACTIVE",
          `table ${name} of machine ${this.name} belongs to version ${this.definition.version}, but version ${version} is active. If its rows have not changed, reuse the previous version's table() declaration`,
        );
      };
      Object.defineProperty(tables, name, { get, enumerable: true });
    }
    return tables;
  }

  /** Runs the migration to `version` on a copy. Returns the reason if it fails. */
  tryMigration(version: number): string | undefined {
    const [current, next] = [
      this.#findVersion(this.#state.active.version),
      this.#findVersion(version),
    ];
    try {
      runMigration(this.#state, current, next);
      return undefined;
    } catch (error) {
      return describeThrown(error);
    }
  }

  /**
   * Comparing with the other members would miss a command that was edited on all of them, so a
   * replay is compared with the log. If it allocates other numbers, the node would issue some twice.
   */
  #check(recorded: Hashes, { slot }: AppliedAt): void {
    const state = this.#state;
    if (this.isReplaying && recorded.numbersHash !== state.numbersHash)
      throw new OracleError(
        "TSO_WRONG_FORMAT",
        `replaying machine ${this.name} up to slot ${slot} allocated other numbers than the original run did. A command was changed without a new version, or is not deterministic. Restore the earlier code, and make the change in a new version with \`previous\``,
      );
    if (this.isReplaying && recorded.hash !== state.hash) this.replayDiffersAt ??= slot;
    state.checks = [...state.checks, { slot, hash: state.hash }].slice(-CHECKS_KEPT);
  }

  #activate(to: Capabilities, { slot }: AppliedAt): void {
    const state = this.#state;
    const next = this.#findVersion(to.version);
    const { version } = state.active;
    if (version !== 0 && version !== to.version) {
      const current = this.#findVersion(version);
      try {
        Object.assign(state, runMigration(state, current, next), { migratedAt: slot });
      } catch {
        return; // The leader reports the error when it next tries the migration on a copy.
      }
    }
    state.active = to;
  }

  /**
   * A call runs only after every earlier call that its node is still waiting for, and never after a
   * later one. Duplicated and reordered batches therefore have no effect.
   */
  #applyCalls(batch: Batch, first: bigint, at: AppliedAt): void {
    const session = this.#openSession(batch);
    if (session === undefined || batch.after > session.applied) return;
    for (const serial of session.results.keys()) {
      if (serial >= batch.waitingFrom) break;
      session.results.delete(serial);
    }
    for (const [index, call] of batch.calls.entries()) {
      if (call.serial <= session.applied) continue;
      session.applied = call.serial;
      session.results.set(call.serial, this.#run(call, first + BigInt(index), at));
    }
  }

  /** Returns undefined for a batch from a process that a later one has replaced. */
  #openSession({ session: id }: Batch): Session | undefined {
    const known = this.#state.sessions.get(id.disk);
    if (known !== undefined && id.boot <= known.id.boot)
      return id.boot === known.id.boot && id.nonce === known.id.nonce ? known : undefined;
    const session = { id, applied: 0, results: new Map() };
    this.#state.sessions.set(id.disk, session);
    return session;
  }

  #run(call: Call, stamp: bigint, { epoch }: AppliedAt): CallResult {
    const state = this.#state;
    const { version, commands } = state.active;
    if (!commands.includes(call.command))
      return {
        type: "failed",
        code: "TSO_NOT_ACTIVE",
        detail: `command ${call.command} of machine ${this.name} is not active`,
      };
    const definition = this.#findVersion(version);
    const run = definition.commands[call.command];
    if (run === undefined) throw this.#lacks(`command ${call.command} of version ${version}`);
    const context = { state, definition, oracle: this.#oracle, epoch };
    return runCommand(context, run, call, timestamp(stamp));
  }

  #findVersion(version: number): Definition {
    for (let each: Definition | undefined = this.definition; each; each = each.previous)
      if (each.version === version) return each;
    throw this.#lacks(`version ${version}`);
  }

  #lacks(what: string): OracleError {
    return new OracleError(
      "TSO_WRONG_FORMAT",
      `the data of machine ${this.name} needs ${what}, which this release does not define. Install a release that does, as the current definition or as its \`previous\``,
    );
  }
}
