/** Encoded requests for etcd, which write and read 100 bytes under one key. */

export interface Method {
  readonly path: string;
  readonly request: Buffer;
}

const VALUE = "v".repeat(100);
/** PutRequest: key, value. */
export const ETCD_PUT: Method = {
  path: "/etcdserverpb.KV/Put",
  request: Buffer.concat([
    Buffer.of(0x0a, 1),
    Buffer.from("k"),
    Buffer.of(0x12, VALUE.length),
    Buffer.from(VALUE),
  ]),
};
/** RangeRequest: key. By default, the read is linearizable. */
export const ETCD_GET = {
  path: "/etcdserverpb.KV/Range",
  request: ETCD_PUT.request.subarray(0, 3),
};
