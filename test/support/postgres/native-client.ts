/** A stand-in for the client of pg-native, whose installation needs a compiler and libpq. */
import pg from "pg";

/** Like that client, it has the property `native`, and cuts a binary value at its first zero byte. */
export class NativeClient extends pg.Client {
  readonly native = {};

  constructor(config?: pg.ClientConfig) {
    super(config);
    const original = this.query.bind(this);
    const query = (config: pg.QueryConfig, values?: unknown[]) =>
      original(config, values?.map(truncate));
    Object.assign(this, { query });
  }
}

function truncate(value: unknown): unknown {
  if (!(value instanceof Uint8Array) || !value.includes(0)) return value;
  return value.subarray(0, value.indexOf(0));
}
