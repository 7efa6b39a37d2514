/** Serves as `tsoracle serve` does, on a backend whose leadership transfer never ends. */
import { Command, Option } from "commander";
import {
  addServeOptions,
  readServeFlags,
  type ServeFlags,
} from "../../../../src/cli/serve/options.ts";
import { runServer } from "../../../../src/cli/serve/run-server.ts";
import { memoryDriver } from "../../../../src/oracle/drivers/memory.ts";

const listen = new Option("--listen <host:port>").default("127.0.0.1:0");
await addServeOptions(new Command(), listen)
  .action(async (_: unknown, command: Command) => {
    const driver = memoryDriver();
    const flags = await readServeFlags<ServeFlags>(command);
    await runServer(flags, async () => ({
      driver,
      handOver: () => new Promise(() => undefined),
      close: () => driver.close(),
    }));
  })
  .parseAsync();
