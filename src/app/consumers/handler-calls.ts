/**
 * Exempts the commands of a handler from the limit of a feed. A handler that marks its mail as sent
 * could otherwise never advance, so the limit would never end.
 */
import { OracleError } from "../../lib/base/errors.ts";
import { FAILURE_WORDS } from "../../lib/base/protocol-wording.ts";
import type { Call } from "../../machine/entries.ts";
import { commandOf } from "../../machine/features.ts";
import { HANDLER_FEATURE } from "../../machine/feed-draft.ts";

/** The consumers of one machine on this node. */
export interface Handlers {
  readonly isHandling: boolean;
  /** Whether the machine's feed is at its limit, as far as this node has applied it. */
  readonly isFull: boolean;
  /** Whether the running code, or a call with this signal, belongs to a handler. */
  isOwnCall(signal: AbortSignal | undefined): boolean;
}

type Send = (call: Omit<Call, "serial">) => Promise<unknown>;

export class HandlerCalls {
  readonly #all = new Set<Handlers>();

  add(handlers: Handlers): void {
    this.#all.add(handlers);
  }

  /** Sends a command to the machine that `target` consumes. */
  send(
    target: Handlers,
    call: Omit<Call, "serial">,
    signal: AbortSignal | undefined,
    send: Send,
  ): Promise<unknown> {
    for (const { isHandling } of this.#all) {
      if (isHandling) return this.#sendWhileHandling(target, call, signal, send);
    }
    return send(call);
  }

  /**
   * Recognising a handler is slow, so it waits for the limit. A call can also be on its way when the
   * feed reaches that. It is then refused without any effect, and is sent again.
   */
  async #sendWhileHandling(
    target: Handlers,
    call: Omit<Call, "serial">,
    signal: AbortSignal | undefined,
    send: Send,
  ): Promise<unknown> {
    if (target.isFull && this.#isExempt(target, signal)) return send(exempt(call));
    try {
      return await send(call);
    } catch (error) {
      if (!isFeedFull(error) || !this.#isExempt(target, signal)) throw error;
      return send(exempt(call));
    }
  }

  /**
   * Two machines whose handlers call each other must not wait for each other. A handler of a machine
   * that still accepts commands is not exempt, because it could grow the target's feed without bound.
   */
  #isExempt(target: Handlers, signal: AbortSignal | undefined): boolean {
    return [...this.#all].some(
      (each) => each.isHandling && (each === target || each.isFull) && each.isOwnCall(signal),
    );
  }
}

function isFeedFull(error: unknown): boolean {
  if (!(error instanceof OracleError) || error.code !== "TSO_OVERLOADED") return false;
  return error.detail.includes(FAILURE_WORDS.feedFull);
}

function exempt({ command: called, input }: Omit<Call, "serial">): Omit<Call, "serial"> {
  const command = commandOf(called);
  return { command: command + HANDLER_FEATURE + called.slice(command.length), input };
}
