/** Simulates the manual's hand-written machines with every faulty request that they let through. */
import { afterEach, expect, test } from "vitest";
import { listMalformedRequests } from "../support/malformed-requests.ts";
import { findSamples, PAGES, readFile } from "../support/manual.ts";
import { readSample, SampleProject } from "../support/processes/sample-project.ts";
import { Processes } from "../support/processes/server-process.ts";

/** Each `source` imports `simulateMachine`, and defines its `options` and `validate(body)`. */
const MACHINES = [
  {
    page: "docs/guides/state-machine.md",
    valid: [
      { type: "invoice", orderId: "a", cents: 5 },
      { type: "pay", orderId: "a" },
    ],
    source: `
      import { simulateMachine } from "tsoracle/testing";
      import { decode, encode, Ledger } from "./invoices.ts";
      import { parseRequest } from "./requests.ts";
      const validate = (body) => encode(parseRequest(body));
      const options = {
        create: () => new Ledger(),
        state: ({ invoices }) => describeRows(invoices),
        numbers: {
          take: (bytes) => (decode(bytes).type === "pay" ? [] : [{ key: "invoices", count: 1 }]),
          list: ({ invoices }) => [...invoices.values()].map(({ number }) => BigInt(number)),
          idempotent: true,
        },
      };`,
  },
];

const SIMULATION = `
import { inspect } from "node:util";
// Unlike JSON, this distinguishes undefined and NaN from null.
const describeRows = (rows) => inspect([...rows], { depth: null, maxArrayLength: null });
const [valid, malformed] = JSON.parse(process.argv[2]);
const commands = valid.map((request) => validate(encode(request)));
for (const body of malformed) {
  try {
    commands.push(validate(Buffer.from(body)));
  } catch {}
}
const unused = new Set(commands);
function command(random) {
  const picked = random.pick(commands);
  unused.delete(picked);
  return picked;
}
for (let seed = 1; seed <= 3 || unused.size > 0; seed++) {
  await simulateMachine({ ...options, seed, command });
}
console.log("passed");
`;

const processes = new Processes();
afterEach(() => processes.end());

test("every hand-written machine of the manual is simulated", () => {
  const pages = PAGES.flatMap((page) =>
    findSamples(readFile(page))
      .filter(({ source }) => /implements StateMachine|\sstage[(:]/.test(source))
      .map(() => page),
  );
  expect(pages).toEqual(MACHINES.map(({ page }) => page));
});

test.each(MACHINES)("the machine of $page withstands faulty fields", async ({ source, valid }) => {
  const project = new SampleProject(processes);
  project.write("invoices.ts", readSample("guides/state-machine", "// invoices.mts"));
  project.write("requests.ts", readFile("examples/hand-written-service/requests.ts"));
  const requests = JSON.stringify([valid, listMalformedRequests(...valid)]);
  expect(await project.run(source + SIMULATION, [requests])).toBe("passed");
});
