/**
 * A client for `--admin-listen` that is built only from the .proto file, as third-party tools are.
 */
import { fileURLToPath } from "node:url";
import {
  type Client,
  credentials,
  makeGenericClientConstructor,
  type ServiceDefinition,
  type ServiceError,
} from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";
import type { Running } from "../processes/server-process.ts";

export const ADMIN = "tsoracle.admin.v1.MembershipAdmin";
/** Makes a node listen on a port that the system chooses: see `adminAddress`. */
export const ADMIN_ANYWHERE: readonly string[] = ["--admin-listen", "127.0.0.1:0"];

const loaded = loadSync("tsoracle/admin/v1/admin.proto", {
  includeDirs: [fileURLToPath(new URL("../../../proto", import.meta.url))],
  enums: String,
  longs: String,
  defaults: true,
  keepCase: true,
});

/** Returns the admin address of a node that was started with `ADMIN_ANYWHERE`. */
export function adminAddress(running: Running): Promise<string> {
  return running.until(
    "it said where administrators find it",
    () => /"tsoracle\.admin\.v1 on (\S+)"/.exec(running.stderr)?.[1],
  );
}

/** A response, with the names of the .proto file; or the status of a call that failed. */
export type AdminAnswer = Readonly<Record<string, unknown>>;

export class AdminClient {
  readonly #client: Client & Readonly<Record<string, unknown>>;

  constructor(address: string) {
    const Admin = makeGenericClientConstructor(loaded[ADMIN] as ServiceDefinition, "Admin");
    this.#client = new Admin(address, credentials.createInsecure());
  }

  call(method: string, request: object = {}): Promise<AdminAnswer> {
    return new Promise((resolve) => {
      const done = (error: ServiceError | null, answer: AdminAnswer): void =>
        resolve(error === null ? answer : { code: error.code, details: error.details });
      const send = this.#client[method] as (request: object, callback: typeof done) => void;
      send.call(this.#client, request, done);
    });
  }

  close(): void {
    this.#client.close();
  }
}
