/** A `tsoracle.v1` proxy that can alter responses, to imitate an incorrect server. */
import { Server, ServerCredentials, type ServerUnaryCall, type sendUnaryData } from "@grpc/grpc-js";
import {
  type TsoServiceDefinition as Definition,
  TsoServiceDefinition,
} from "../../../src/lib/gen/tsoracle/v1/tso.ts";
import { Stubs } from "../processes/stubs.ts";
import { grpcJsService, type Method } from "./grpc-js-services.ts";

type MethodName = keyof Definition["methods"];
type RequestOf<M extends MethodName> = ReturnType<
  Definition["methods"][M]["requestType"]["decode"]
>;
type ResponseOf<M extends MethodName> = ReturnType<
  Definition["methods"][M]["responseType"]["decode"]
>;

/**
 * Handlers by method. `ask` throws a grpc-js `ServiceError` if the server refuses, and a handler
 * may throw one too.
 */
export type Alterations = {
  readonly [M in MethodName]?: (
    request: RequestOf<M>,
    ask: (request: RequestOf<M>) => Promise<ResponseOf<M>>,
  ) => Promise<ResponseOf<M>>;
};

export class AlteringProxy {
  /** How often each method was called. */
  readonly calls = new Map<string, number>();
  readonly #server = new Server();
  readonly #behind: Stubs;
  address = "";

  private constructor(target: string, alterations: Alterations) {
    this.#behind = new Stubs(target);
    const { tso } = this.#behind;
    const handlers = Object.keys(TsoServiceDefinition.methods).map((name) => {
      const method = tso[name as MethodName] as Method<unknown, unknown>;
      const ask = async (request: unknown): Promise<unknown> => {
        const answer = await this.#behind.ask(tso, method, request);
        if (answer.ok) return answer.value;
        throw answer.error;
      };
      const alter = alterations[name as MethodName] as
        | ((request: unknown, forward: typeof ask) => Promise<unknown>)
        | undefined;
      const handle = (
        { request }: ServerUnaryCall<unknown, unknown>,
        done: sendUnaryData<unknown>,
      ): void => {
        this.calls.set(name, (this.calls.get(name) ?? 0) + 1);
        (alter === undefined ? ask(request) : alter(request, ask)).then(
          (value) => done(null, value),
          (error) => done(error),
        );
      };
      return [name, handle] as const;
    });
    this.#server.addService(grpcJsService(TsoServiceDefinition), Object.fromEntries(handlers));
  }

  static async open(target: string, alterations: Alterations = {}): Promise<AlteringProxy> {
    const proxy = new AlteringProxy(target, alterations);
    const port = await new Promise<number>((resolve, reject) =>
      proxy.#server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (error, bound) =>
        error === null ? resolve(bound) : reject(error),
      ),
    );
    proxy.address = `127.0.0.1:${port}`;
    return proxy;
  }

  close(): void {
    this.#server.forceShutdown();
    this.#behind.close();
  }
}
