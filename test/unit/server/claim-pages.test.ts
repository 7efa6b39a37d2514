/** `ListClaims`: pages of the claims of one sequence. */
import { expect, onTestFinished, test, vi } from "vitest";
import {
  ListClaimsRequest,
  ListClaimsResponse,
} from "../../../src/lib/gen/tsoracle/node/v1/node.ts";
import type { UnaryCall } from "../../../src/lib/grpc/core/service.ts";
import { memoryDriver } from "../../../src/oracle/drivers/memory.ts";
import { ClaimStorePage, PAGE_CLAIMS } from "../../../src/oracle/rules/claims/page.ts";
import type { StoredClaim } from "../../../src/oracle/rules/claims/state.ts";
import { OracleTables } from "../../../src/oracle/rules/state.ts";
import { ClaimPages, KEPT_MS } from "../../../src/server/listing/claim-pages.ts";
import { claimMethods } from "../../../src/server/rpc/claim-service.ts";
import { ManualTimers, startServing } from "../../support/oracle/serving.ts";

/** Reads all pages of a sequence `a` that has these claims, in this order. */
async function listed(claims: Iterable<StoredClaim>, pageSize: number) {
  const view = new OracleTables();
  Object.assign(view.claims, { claims: () => claims });
  const driver = memoryDriver();
  const { serving } = await startServing({ on: { ...driver, view: () => view } });
  const method = claimMethods(serving).find(({ path }) => path.endsWith("/ListClaims"));
  const pages: string[][] = [];
  for (let pageToken = ""; pages.length === 0 || pageToken !== "";) {
    const request = { key: "a", number: undefined, pageSize, pageToken };
    const answer = await new Promise<Uint8Array>((reply, fail) => {
      const call = { reply, fail: (_: number, details: string) => fail(new Error(details)) };
      method?.handle(ListClaimsRequest.encode(request).finish(), call as unknown as UnaryCall);
    });
    const page = ListClaimsResponse.decode(answer);
    pages.push(page.claims.map(({ claim }) => claim));
    pageToken = page.nextPageToken;
  }
  return pages;
}

const stored = (name: string, key = "a"): StoredClaim => ({
  key,
  name,
  first: 0n,
  count: 1,
  atMs: 0,
});

test("pages have every claim once, in the order of the texts' bytes", async () => {
  const names = ["\u{1f600}", "b", "\uffff", "a", "ä", "ab"];
  const claims = [...names.map((name) => stored(name)), stored("other", "b")];
  const sorted = ["a", "ab", "b", "ä", "\uffff", "\u{1f600}"];
  expect(await listed(claims, 4)).toEqual([sorted.slice(0, 4), sorted.slice(4)]);
  expect(await listed(claims, 6)).toEqual([sorted]);
  expect(await listed([], 6)).toEqual([[]]);
});

test("a page takes a few comparisons for each claim: sorting them would hold up other requests", async () => {
  let reads = 0;
  const claims = Array.from({ length: 20_000 }, (_, index) => {
    const name = `order ${(index * 7_919) % 20_000}`;
    return Object.defineProperty(stored(name), "name", {
      get: () => {
        reads += 1;
        return name;
      },
    });
  });
  const pages = await listed(claims, 1_000);
  expect(pages.flat().length).toBe(20_000);
  expect(reads / (pages.length * claims.length)).toBeLessThan(5);
});

/** Many claims, whose pages need their order. */
class ManyClaims {
  readonly timers = new ManualTimers();
  readonly #pages = new ClaimPages(this.timers);
  readonly #tables = new OracleTables();
  /** How many claims the pages have looked at. */
  looked = 0;
  /** Whether the claims from a given one on do not end for now. */
  isEndless = false;

  constructor(count: number) {
    for (let index = 0; index < count; index++) this.take(`order ${(index * 7_919) % count}`);
    const { claims } = this.#tables;
    const all = claims.claims.bind(claims);
    const counted = function* (
      this: ManyClaims,
      from?: number,
      key?: string,
    ): Iterable<StoredClaim> {
      for (const claim of all(from, key)) {
        this.looked += 1;
        yield claim;
      }
      while (from !== undefined && this.isEndless) yield stored("another", "b");
    };
    claims.claims = counted.bind(this);
  }

  take(name: string, key = "a"): void {
    const claim = { first: 0n, count: 1, atMs: 0 };
    this.#tables.change({ type: "claim", key, name, claim });
  }

  drop(name: string): void {
    this.#tables.change({ type: "claim-dropped", key: "a", name });
  }

  page(after: string, count: number, number?: bigint): Promise<readonly StoredClaim[]> {
    return this.#pages.read(this.#tables.claims, { key: "a", number, after, count });
  }

  /** `between` is called after each page but the last. */
  async list(size: number, between: (page: readonly string[]) => void = () => undefined) {
    const names: string[] = [];
    for (let after = ""; ;) {
      const found = await this.page(after, size + 1);
      const page = found.slice(0, size).map(({ name }) => name);
      names.push(...page);
      if (found.length <= size) return names;
      after = page.at(-1) ?? "";
      between(page);
    }
  }
}

test("a list looks at every claim a few times, however many pages it has", async () => {
  const claims = new ManyClaims(12_000);
  expect(await claims.list(100)).toHaveLength(12_000);
  expect(claims.looked / 12_000).toBeLessThan(20);
  claims.looked = 0;
  expect(await claims.list(100)).toHaveLength(12_000);
  expect(claims.looked).toBe(0);
  await claims.timers.pass(KEPT_MS);
  await claims.list(12_000);
  expect(claims.looked, "the order is forgotten").toBe(12_000);
});

test("a small sequence is listed and searched without reading the claims of other sequences", async () => {
  const claims = new ManyClaims(0);
  const names = ["x", "y", "z"];
  for (const name of names) {
    for (let index = 0; index < 2 * PAGE_CLAIMS; index++) {
      claims.take(`${name} ${index}`, `tenant ${index % 2_000}`);
    }
    claims.take(name);
  }
  const keyReads = vi.spyOn(ClaimStorePage.prototype, "keyNumber");
  onTestFinished(() => keyReads.mockRestore());

  expect((await claims.page("", 100)).map(({ name }) => name)).toEqual(names);
  expect(claims.looked).toBe(3);
  expect(keyReads.mock.calls.length, "binary searches in six pages").toBeLessThan(200);

  claims.looked = 0;
  expect(await claims.page("", 1, 7n)).toEqual([]);
  expect(claims.looked).toBe(3);

  claims.looked = 0;
  expect(await claims.list(2)).toEqual(names);
  expect(claims.looked, "two pages and the sorted index").toBeLessThanOrEqual(9);
});

test("the order of the claims is kept while it is being made, however long that takes", async () => {
  const claims = new ManyClaims(12_000);
  claims.isEndless = true;
  await claims.page("order 1", 100);
  await claims.timers.pass(KEPT_MS);
  expect(claims.timers.count, "it is kept for another while").toBe(1);
  claims.isEndless = false;
  do {
    claims.looked = 0;
    await claims.page("order 1", 100);
  } while (claims.looked > 0);
  await claims.timers.pass(KEPT_MS);
  expect(claims.timers.count).toBe(0);
});

test("claims that are taken or dropped between pages are listed in their current state", async () => {
  const claims = new ManyClaims(12_000);
  await claims.list(1_000);
  let pages = 0;
  let dropped = "";
  const listed = await claims.list(1_000, (page) => {
    pages += 1;
    const last = page.at(-1);
    dropped = `${last} dropped`;
    claims.take(dropped);
    claims.drop(dropped);
    claims.take(`${last} taken`);
    claims.take(`${last} again`);
    claims.drop(`${last} again`);
    claims.take(`${last} again`);
    claims.take(`${last} elsewhere`, "b");
  });
  expect(listed).toEqual([...new Set(listed)].sort());
  expect(listed).toHaveLength(12_000 + 2 * pages);
  expect(listed.filter((name) => /dropped|elsewhere/.test(name))).toEqual([]);
});
