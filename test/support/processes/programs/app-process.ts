/**
 * An application node with slow and faulty commands. Its arguments are DIRECTORY ID PEERS VERSION,
 * optionally followed by further options of `startNode` as JSON.
 * `GET /COMMAND/COUNT` makes concurrent calls, and returns their outcomes and the node's status.
 */
import { createServer } from "node:http";
import { defineMachine, startNode, table } from "../../../../src/app/index.ts";
import { messageOf } from "../../../../src/lib/base/errors.ts";

const [directory = "", id, peers, version, options = "{}"] = process.argv.slice(2);
const block = (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
const toJson = (_: string, value: unknown) => (typeof value === "bigint" ? `${value}` : value);
const log = (fields: object) => process.stderr.write(`${JSON.stringify(fields, toJson)}\n`);

let turn = 0;
setInterval(() => turn++, 10);

const state = { rows: table<number, string>() };
const define = (versions: object) =>
  defineMachine({
    ...versions,
    state,
    commands: {
      count: ({ rows }) => rows.size,
      issue({ rows }, _, tx) {
        const number = Number(tx.nextNumber("invoices"));
        rows.set(number, "");
        return number;
      },
      slow() {
        block(30);
        return turn;
      },
      spin({ rows }) {
        for (rows.set(0, ""); ;) block(50);
      },
      promises({ rows }) {
        const helper = async () => 1;
        for (rows.set(0, ""); ;) void helper();
      },
      flood({ rows }) {
        for (let key = 0; ; key++) rows.set(key, "x".repeat(50_000));
      },
    },
  });

function migrate(): void {
  log({ event: "migrating", epoch: node.status().epoch });
  block(5_000);
}

const work = define(version === "1" ? {} : { version: 2, previous: define({}), migrate });
const logger = { debug: () => undefined, info: log, warn: log, error: log };
const given: object = JSON.parse(options);
const node = await startNode({
  directory,
  id: Number(id),
  peers,
  machines: { work },
  logger,
  ...given,
});
const commands = new Map<unknown, () => Promise<unknown>>(Object.entries(node.machines.work));

const server = createServer(async ({ url = "" }, response) => {
  const [, command, count] = url.split("/");
  const call = () => commands.get(command)?.().catch(messageOf);
  const outcomes = await Promise.all(Array.from({ length: Number(count) }, call));
  const { role, epoch, machines, last, compactedThrough, problems } = node.status();
  // A blocked process would close an idle connection just as the test uses it again.
  response.setHeader("connection", "close");
  response.end(
    JSON.stringify({
      outcomes,
      role,
      epoch: `${epoch}`,
      version: machines[0]?.version,
      last,
      compactedThrough,
      problems,
    }),
  );
});
server.listen(0, "127.0.0.1", () =>
  process.stdout.write(`serving on 127.0.0.1:${Object(server.address()).port}\n`),
);
await node.done;
