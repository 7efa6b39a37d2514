/**
 * The services as a connection calls them, with encoded messages. The answers of each method are
 * tested in `test/process/server/rows.test.ts`.
 */
import { describe, expect, test } from "vitest";
import { Status } from "../../../src/lib/grpc/core/status.ts";
import { createOracleMethods } from "../../../src/server/rpc/oracle-methods.ts";
import { applied, type ServingWorld, startServing } from "../../support/oracle/serving.ts";
import { callMethod } from "../../support/wire/fake-call.ts";
import { decode, encodeRequest, type Fields, METHODS } from "../../support/wire/raw-client.ts";

const methodsOf = ({ serving }: ServingWorld) => createOracleMethods(serving);
const call = (world: ServingWorld, name: string, request: Fields = {}) =>
  callMethod(methodsOf(world), name, encodeRequest(name, request));

test("every method of the .proto files is implemented", async () => {
  const world = await startServing();
  expect(methodsOf(world).map(({ path }) => path.split("/").at(-1))).toEqual(
    expect.arrayContaining([...METHODS]),
  );
  expect(methodsOf(world)).toHaveLength(METHODS.length);
});

test("a request is copied, so that its buffer may be reused", async () => {
  const world = await startServing();
  const holder = new Uint8Array([1, 2, 3]);
  const [lease, sequence] = await Promise.all([
    call(world, "AcquireLease", { holder, holder_epoch: 1n, ttl_ms: 10_000n }),
    call(world, "GetSeq", {
      key: "a key that is longer than what is read byte by byte",
      count: 1,
    }),
  ]);
  expect([lease.code, sequence.code]).toEqual([Status.OK, Status.OK]);
  expect(world.driver.view().leaseOf(holder)).toMatchObject({ holderEpoch: 1n });
  expect(
    world.driver.view().sequence("a key that is longer than what is read byte by byte")?.next,
  ).toBe(1n);
});

test("GetTs answers all requests of one turn, each with its own count", async () => {
  const world = await startServing();
  const answers = await Promise.all(
    [3, 0, 262_144, 1].map((count) => call(world, "GetTs", { count })),
  );
  expect(answers.map(({ code }) => code)).toEqual([
    Status.OK,
    Status.INVALID_ARGUMENT,
    Status.OK,
    Status.OK,
  ]);
  const granted = answers.flatMap(({ message }) =>
    message === undefined ? [] : [decode("GetTsResponse", message)],
  );
  expect(granted).toMatchObject([
    {
      physical_ms: BigInt(world.clock.now),
      logical_start: 0,
      count: 3,
      epoch_hi: 0n,
      epoch_lo: 1n,
    },
    { physical_ms: BigInt(world.clock.now + 1), logical_start: 0, count: 262_144 },
    { physical_ms: BigInt(world.clock.now + 2), logical_start: 0, count: 1 },
  ]);
  expect(world.serving.counters).toMatchObject({ requests: 4, timestampsIssued: 262_148 });
});

describe("a bug", () => {
  const told = {
    code: Status.INTERNAL,
    details: expect.stringMatching(/^internal error: ./),
    message: undefined,
    trailers: [],
  };

  test("is reported to the caller and logged", async () => {
    const logStatus = () => {
      throw new Error("no status");
    };
    const world = await startServing({ logStatus });
    expect(await call(world, "Status")).toEqual({ ...told, details: "internal error: no status" });
    expect(world.log).toContainEqual(
      expect.objectContaining({
        level: "error",
        message: "internal error while handling a request",
      }),
    );
  });

  test("in an extension of the window is reported to the requests that waited for it", async () => {
    const world = await startServing();
    world.driver.answer = () => applied({ type: "advanced", highWater: 2 ** 50 });
    world.clock.now += 1_001;
    expect(await call(world, "GetTs", { count: 1 })).toEqual(told);
  });
});
