/** A real etcd or PostgreSQL, for tests that run on both. */
import { expect } from "vitest";
import { etcdStore } from "../../../../src/backends/stores/etcd/index.ts";
import { postgresStore } from "../../../../src/backends/stores/postgres/index.ts";
import { EtcdCluster } from "../../../support/etcd/etcd-cluster.ts";
import { PostgresServer, urlOf } from "../../../support/postgres/postgres-server.ts";

/** A database that holds an oracle under each name. */
export interface Database {
  flagsOf(name: string): readonly string[];
  open(name: string, create: boolean): { check(): Promise<void>; close(): Promise<void> };
  /** Whether any key, table or schema exists under the name. */
  has(name: string): Promise<boolean>;
  /** Deletes the head, and leaves the sequences. */
  behead(name: string): Promise<unknown>;
  /** Changes one bit in the value of the head, or of an item. A negative offset counts from the end. */
  damage(name: string, key: string, offset: number): Promise<void>;
  /** Stops the database, and returns a function that starts it again. */
  stop(): Promise<() => Promise<unknown>>;
  close(): Promise<void>;
}

const advertise = "127.0.0.1:1";

export async function startEtcd(): Promise<Database> {
  const etcd = await EtcdCluster.start({ members: 1 });
  const { endpoints, members } = etcd;
  const call = async (method: string, request: object): Promise<object> => {
    const body = JSON.stringify(request);
    const response = await fetch(`http://${endpoints[0]}/v3/kv/${method}`, {
      method: "POST",
      body,
    });
    expect(response.status).toBe(200);
    return (await response.json()) as object;
  };
  return {
    flagsOf: (name) => ["--etcd-endpoints", endpoints.join(), "--etcd-prefix", `/${name}/`],
    open: (name, create) => etcdStore({ endpoints, advertise, prefix: `/${name}/`, create }),
    has: async (name) =>
      "kvs" in (await call("range", { key: btoa(`/${name}/`), range_end: btoa(`/${name}0`) })),
    behead: (name) => call("deleterange", { key: btoa(`/${name}/head`) }),
    async damage(name, item, offset) {
      const key = btoa(`/${name}/${item}`);
      const { kvs } = (await call("range", { key })) as { kvs: [{ value: string }] };
      const value = flipBit(Buffer.from(kvs[0].value, "base64"), offset);
      await call("put", { key, value: value.toString("base64") });
    },
    async stop() {
      await members[0]?.kill();
      return async () => members[0]?.start();
    },
    close: () => etcd.close(),
  };
}

export async function startPostgres(): Promise<Database> {
  const postgres = await PostgresServer.start();
  const url = urlOf([postgres], { password: "s3cret" });
  return {
    flagsOf: (name) => ["--postgres-url", url, "--postgres-schema", name],
    open: (schema, create) => postgresStore({ url, advertise, schema, create }),
    has: async (name) =>
      (await postgres.sql("select 1 from pg_namespace where nspname = $1", [name])).length > 0,
    behead: (name) => postgres.sql(`update ${name}.head set state = null`),
    async damage(name, key, offset) {
      const [table, column, row] =
        key === "head" ? ["head", "state", "true"] : ["items", "value", `key = '${key}'`];
      const [found] = await postgres.sql<{ value: Buffer }>(
        `select ${column} as value from ${name}.${table} where ${row}`,
      );
      const value = flipBit(found?.value ?? Buffer.of(), offset);
      await postgres.sql(`update ${name}.${table} set ${column} = $1 where ${row}`, [value]);
    },
    async stop() {
      await postgres.stop();
      return () => postgres.start();
    },
    close: () => postgres.close(),
  };
}

function flipBit(value: Buffer, offset: number): Buffer {
  const at = offset < 0 ? value.length + offset : offset;
  value.writeUInt8(value.readUInt8(at) ^ 1, at);
  return value;
}
