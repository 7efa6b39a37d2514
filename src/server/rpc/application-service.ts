/** What an application that exposes commands or queries adds to the ports. */
import { OracleError } from "../../lib/base/errors.ts";
import type { Caller } from "../../lib/grpc/core/service.ts";
import { Status } from "../../lib/grpc/core/status.ts";
import type { RuledUnaryMethod } from "../access/method-rules.ts";
import type { Serving } from "../requests/serving.ts";
import type { Admitted } from "./unary.ts";

export interface ApplicationService {
  /** The exposed names by machine. */
  readonly exposed: ReadonlyMap<string, readonly string[]>;
  /** Runs a command or a query once. @throws OracleError */
  readonly call: (call: ApplicationCall, admitted: Admitted) => Promise<unknown>;
  createMethods(serving: Serving): readonly RuledUnaryMethod[];
}

export interface ApplicationCall {
  readonly machine: string;
  readonly name: string;
  readonly input: unknown;
  readonly requires: readonly string[];
  readonly idempotencyKey?: string | undefined;
  readonly deadlineMs: number | undefined;
}

/** Puts the access rules between the HTTP port and the application. */
export function guardApplication({ access }: Serving, application: ApplicationService) {
  return {
    list: (caller: Caller) => {
      const user = access.findUser(caller);
      return [...application.exposed]
        .flatMap(([machine, names]) => names.map((name) => ({ machine, name })))
        .filter(({ machine, name }) => user?.mayCall(machine, name));
    },
    call: async (caller: Caller, call: ApplicationCall): Promise<unknown> => {
      const user = access.admit({ caller }, "Call", "call");
      if ("failure" in user) {
        const isStranger = user.failure.code === Status.UNAUTHENTICATED;
        throw new OracleError(
          isStranger ? "TSO_UNAUTHENTICATED" : "TSO_DENIED",
          user.failure.details,
        );
      }
      const deny = (what: string) => access.deny({ caller }, "Call", user, what);
      return application.call(call, { user, caller, deny });
    },
  };
}
