/** Tokens and failures of etcd's members. */
import { status } from "@grpc/grpc-js";
import { afterEach, expect, test, vi } from "vitest";
import { EtcdError } from "../../../../src/backends/stores/etcd/failures.ts";
import { EtcdMembers } from "../../../../src/backends/stores/etcd/members.ts";
import { METHODS, type Member } from "../../../../src/backends/stores/etcd/wire.ts";

const failure = (code: number, details: string): EtcdError =>
  new EtcdError("e:1", { code, details });

test("a stream whose token has expired gets a new one, and continues", async () => {
  let made = 0;
  let valid = "";
  const member: Member = {
    endpoint: "e:1",
    call: async (method) => {
      if (method.path !== METHODS.authenticate.path) throw new Error("not asked for");
      made += 1;
      valid = `token ${made}`;
      return { token: valid } as never;
    },
    follow: async (_method, _request, { token, onAnswer }) => {
      if (token !== valid || valid === "") {
        throw failure(status.UNAUTHENTICATED, "etcdserver: invalid auth token");
      }
      return onAnswer({} as never);
    },
    version: async () => undefined,
    close: () => undefined,
  };
  const keepAlive = (login?: { readonly name: string; readonly password: string }) => {
    const members = new EtcdMembers([member], login);
    const options = { onAnswer: () => true, signal: new AbortController().signal };
    return () => members.follow(METHODS.leaseKeepAlive, { id: 1n }, options);
  };
  const follow = keepAlive({ name: "u", password: "p" });
  expect(await follow()).toBe(true);
  expect(await follow()).toBe(true);
  expect(made).toBe(1);
  valid = "another";
  expect(await follow()).toBe(true);
  expect(made).toBe(2);
  valid = "another";
  expect(await keepAlive()()).toBe(false);
});

afterEach(() => vi.useRealTimers());

/** A member with client certificates: without a token, the caller is a user without rights. */
function guarded(etcd: { password: string | undefined }): Member {
  return {
    endpoint: "e:1",
    call: async (method, request, { token }) => {
      if (method.path === METHODS.authenticate.path) {
        if (etcd.password === undefined) {
          throw failure(status.FAILED_PRECONDITION, "etcdserver: authentication is not enabled");
        }
        if ((request as { password: string }).password === etcd.password) {
          return { token: etcd.password } as never;
        }
        throw failure(status.INVALID_ARGUMENT, "etcdserver: authentication failed");
      }
      if (token === etcd.password) return {} as never;
      throw token === undefined
        ? failure(status.PERMISSION_DENIED, "etcdserver: permission denied")
        : failure(status.UNAUTHENTICATED, "etcdserver: invalid auth token");
    },
    follow: async () => true,
    version: async () => undefined,
    close: () => undefined,
  };
}

const ask = (members: EtcdMembers, member = 0): Promise<unknown> =>
  members.call(METHODS.status, {}, { timeoutMs: 1_000, member });

test("the first request already has a token", async () => {
  const member = guarded({ password: "p" });
  const call = vi.spyOn(member, "call");
  await ask(new EtcdMembers([member], { name: "u", password: "p" }));
  expect(call.mock.calls.map(([{ path }]) => path)).toEqual([
    METHODS.authenticate.path,
    METHODS.status.path,
  ]);
});

test("requests continue when authentication is enabled, and when the password changes", async () => {
  const etcd: { password: string | undefined } = { password: undefined };
  let password = "first";
  const members = new EtcdMembers([guarded(etcd)], { name: "u", password: async () => password });
  await ask(members);
  etcd.password = "first";
  await ask(members);
  etcd.password = "second";
  await expect(ask(members)).rejects.toThrow("authentication failed");
  password = "second";
  await ask(members);
});

test("a login that hangs on one member does not hold up another", async () => {
  const member = guarded({ password: "p" });
  const hanging: Member = { ...member, call: () => new Promise(() => undefined) };
  const members = new EtcdMembers([hanging, member], { name: "u", password: "p" });
  vi.useFakeTimers();
  const first = ask(members, 0).catch(String);
  await expect(ask(members, 1)).resolves.toEqual({});
  await vi.advanceTimersByTimeAsync(1_000);
  expect(await first).toContain("cannot log in");
});

test.each([
  ["the vault is sealed", () => Promise.reject(new Error("the vault is sealed"))],
  ["it took too long", () => new Promise<string>(() => undefined)],
])("a password that is unavailable is a transient error: %s", async (reason, password) => {
  vi.useFakeTimers();
  const members = new EtcdMembers([guarded({ password: "p" })], { name: "u", password });
  const asking = ask(members).catch((error: unknown) => error);
  await vi.advanceTimersByTimeAsync(1_000);
  expect(await asking).toMatchObject({
    isTransient: true,
    message: expect.stringContaining(reason),
  });
});

test("a slow login outlives its caller, and serves the next one", async () => {
  vi.useFakeTimers();
  const password = vi.fn(() => new Promise<string>((resolve) => setTimeout(resolve, 3_000, "p")));
  const members = new EtcdMembers([guarded({ password: "p" })], { name: "u", password });
  const first = ask(members).catch(String);
  await vi.advanceTimersByTimeAsync(2_500);
  expect(await first).toContain("cannot get the password");
  await Promise.all([ask(members), vi.advanceTimersByTimeAsync(1_000)]);
  expect(password).toHaveBeenCalledOnce();
});

test("a late response counts, and cancels the copies that were sent meanwhile", async () => {
  vi.useFakeTimers();
  const signals: (AbortSignal | undefined)[] = [];
  const slow: Member = {
    ...guarded({ password: undefined }),
    call: (_method, _request, { timeoutMs, signal }) =>
      new Promise((resolve, reject) => {
        signals.push(signal);
        setTimeout(() => resolve({} as never), 2_500);
        setTimeout(reject, timeoutMs, EtcdError.lost("e:1", "no response in time"));
      }),
  };
  const asking = new EtcdMembers([slow], undefined).callWithRetry(
    METHODS.status,
    {},
    { timeoutMs: 5_000 },
  );
  await Promise.all([asking, vi.advanceTimersByTimeAsync(10_000)]);
  expect(signals.map((signal) => signal?.aborted)).toEqual([false, true, true]);
});

test("a learner is passed over", async () => {
  vi.useFakeTimers();
  const voter = guarded({ password: undefined });
  const refusal = failure(status.FAILED_PRECONDITION, "etcdserver: rpc not supported for learner");
  const members = new EtcdMembers(
    [{ ...voter, call: () => Promise.reject(refusal) }, voter],
    undefined,
  );
  const asking = members.callWithRetry(METHODS.status, {}, { timeoutMs: 1_000 });
  await Promise.all([asking, vi.advanceTimersByTimeAsync(1_000)]);
  expect(members.preferred).toBe(1);
  expect(refusal.fate, "a commit is sent to the next member too").toBe("lost");
});

test.each([
  [status.RESOURCE_EXHAUSTED, "Bandwidth exhausted or memory limit exceeded", "lost"],
  [status.RESOURCE_EXHAUSTED, "Received message larger than max (9 vs 4)", "lost"],
  [status.RESOURCE_EXHAUSTED, "grpc: received message larger than max (9 vs. 4)", "refused"],
  [status.RESOURCE_EXHAUSTED, "etcdserver: too many requests", "refused"],
  [status.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded", "full"],
  [status.UNAVAILABLE, "etcdserver: no leader", "refused"],
  [status.UNAVAILABLE, "etcdserver: request timed out", "lost"],
  [status.INVALID_ARGUMENT, "etcdserver: request is too large", "refused"],
  [status.DEADLINE_EXCEEDED, "Deadline exceeded", "lost"],
])("status %i, %s: %s", (code, details, fate) => {
  expect(failure(code, details).fate).toBe(fate);
});
