/**
 * Requests of `Call`. They have no session, so their results show whether a proxy repeats requests
 * that have taken effect.
 */
import { credentials, Metadata } from "@grpc/grpc-js";
import { ApplicationServiceDefinition } from "../../../src/lib/gen/tsoracle/app/v1/app.ts";
import { until } from "../../../test/support/until.ts";
import { type ClientOf, grpcJsClient } from "../../../test/support/wire/grpc-js-services.ts";

export class PlainCalls {
  /** The number of requests whose command ran more than once. */
  doubled = 0;
  readonly #client: ClientOf<typeof ApplicationServiceDefinition>;
  #sent = 0;
  #answered = 0;
  #isRunning = false;

  constructor(address: string) {
    const insecure = credentials.createInsecure();
    const options = { "grpc.enable_retries": 0 };
    this.#client = grpcJsClient(ApplicationServiceDefinition, address, insecure, options);
  }

  /** Keeps four requests in flight, until `stop` or `close`. */
  start() {
    this.#isRunning = true;
    const callers = Array.from({ length: 4 }, async () => {
      while (this.#isRunning) await this.#call();
    });
    return {
      progress: async () => {
        const goal = this.#answered + 40;
        await until("requests of Call succeed", () => this.#answered >= goal || undefined);
      },
      stop: async () => {
        this.#isRunning = false;
        await Promise.all(callers);
      },
    };
  }

  close(): void {
    this.#isRunning = false;
    this.#client.close();
  }

  #call(): Promise<void> {
    const input = `"${this.#sent++}"`;
    const request = { machine: "ledger", name: "count", input, requires: [], deadlineMs: 0 };
    const options = { deadline: Date.now() + 20_000 };
    return new Promise((resolve) => {
      this.#client.call(request, new Metadata(), options, (error, response) => {
        if (error === null) this.#answered += 1;
        if (error === null && response.result !== "1") this.doubled += 1;
        resolve();
      });
    });
  }
}
