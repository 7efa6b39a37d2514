/** The field of an answer that is wrong. */
export type Flaw = "count" | "key" | "epoch" | "range" | "empty";

/** An answer with one flaw. It has the fields of all methods; a client ignores those of others. */
export function corruptAnswer(answer: unknown, request: object, how: Flaw): unknown {
  const epochs = { epochHi: 0n, epochLo: 1n, epoch: { hi: 0n, lo: 1n } };
  const { count, key, entries } = { count: 1, key: "", entries: [], ...request } as {
    count: number;
    key: string;
    entries: { key: string; count: number }[];
  };
  const grants = entries.map((entry) => ({ ...entry, start: 5n }));
  const plausible = {
    physicalMs: 1_000_000_000_000n,
    logicalStart: 3,
    count,
    key,
    start: 5n,
    grants,
    tsUpperBound: 9n,
    expiresAtMs: 9n,
    ...epochs,
  };
  const base = { ...plausible, ...(answer as object | undefined) };
  switch (how) {
    case "count":
      return {
        ...base,
        count: count + 1,
        grants: grants.map((grant) => ({ ...grant, count: grant.count + 1 })),
        ...OUT_OF_RANGE,
      };
    case "key":
      return {
        ...base,
        count: 0,
        key: "another",
        grants: grants.map((grant) => ({ ...grant, key: "another" })),
        ...OUT_OF_RANGE,
      };
    case "epoch":
      return { ...base, count: 0, key: "another", grants, ...OUT_OF_RANGE, epoch: undefined };
    case "range":
      return { ...base, key: "another", grants: [], logicalStart: 1 << 18, ...OUT_OF_RANGE };
    case "empty":
      return { ...base, count: 0, key: "", grants: [], epoch: undefined, ...OUT_OF_RANGE };
    default:
      return how satisfies never;
  }
}

const OUT_OF_RANGE = {
  id: 1n << 60n,
  answers: [],
  tsUpperBound: 1n << 60n,
  frontierPhysicalMs: 1n << 50n,
  maxSafePhysicalMs: 1n << 50n,
};
