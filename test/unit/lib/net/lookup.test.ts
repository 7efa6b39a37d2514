import { expect, test } from "vitest";
import { type LookupResult, Lookups } from "../../../../src/lib/net/lookup.ts";

const FOUND: LookupResult = { type: "found", addresses: ["127.0.0.1"] };
const FAILED: LookupResult = { type: "failed", error: new Error("no name server responded") };

class NameServer {
  /** The names of the lookups that have not ended. */
  readonly running: string[] = [];
  readonly #callbacks = new Map<string, (result: LookupResult) => void>();
  #now = 0;
  readonly lookups = new Lookups(
    (name, done) => {
      this.running.push(name);
      this.#callbacks.set(name, done);
    },
    () => this.#now,
  );

  request(...names: readonly string[]): (() => void)[] {
    return names.map((name) => this.lookups.request(name, () => undefined));
  }

  answer(name: string, result: LookupResult, afterMs: number): void {
    this.#now += afterMs;
    this.running.splice(this.running.indexOf(name), 1);
    this.#callbacks.get(name)?.(result);
  }
}

test("callers share a lookup, even one that its first caller has left, but not its result", () => {
  const server = new NameServer();
  const served: string[] = [];
  server.lookups.request("a", () => served.push("cancelled"))();
  server.lookups.request("a", () => served.push("second"));
  server.lookups.request("a", () => served.push("third"));
  expect(server.running).toEqual(["a"]);
  server.answer("a", FOUND, 5_000);
  expect(served).toEqual(["second", "third"]);
  server.request("a");
  expect(server.running).toEqual(["a"]);
});

test("names that time out take turns, until they resolve or have no callers", () => {
  const server = new NameServer();
  server.request("a", "b", "c");
  for (const name of ["a", "b", "c"]) server.answer(name, FAILED, 20_000);
  const [, cancelB] = server.request("a", "b", "c", "healthy");
  expect(server.running).toEqual(["a", "healthy"]);
  cancelB?.();
  server.answer("a", FOUND, 1);
  server.request("a", "b");
  expect(server.running).toEqual(["healthy", "c", "a"]);
  server.answer("c", FAILED, 20_000);
  expect(server.running).toEqual(["healthy", "a", "b"]);
});

test.each([
  ["fail quickly", FAILED, 1],
  ["resolve slowly", FOUND, 5_000],
])("names that %s do not take turns", (_, result, afterMs) => {
  const server = new NameServer();
  server.request("a", "b");
  for (const name of ["a", "b"]) server.answer(name, result, afterMs);
  server.request("a", "b");
  expect(server.running).toEqual(["a", "b"]);
});
