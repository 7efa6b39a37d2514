import { type Command, Option } from "commander";
import { PHYSICAL_MS_MAX } from "../../oracle/rules/timestamp.ts";
import { CLOCK_JUMP_MS } from "../../recovery/times.ts";
import { option } from "../options/config.ts";
import { checkDirectoryName, warnInLog } from "../options/line-breaks.ts";
import { parseWhole } from "../options/values.ts";
import { addServeOptions, LISTEN_DEFAULT, readServeFlags, type ServeFlags } from "./options.ts";
import { addServePaxos } from "./paxos.ts";
import { addServeEtcd, addServePostgres } from "./stores.ts";

const STATE_DIR = "./tsoracle-data";

interface ServeFileFlags extends ServeFlags {
  readonly stateDir: string;
  readonly requireData?: boolean;
}

export function addServe(program: Command): void {
  const command = program
    .command("serve", { isDefault: true })
    .description("run a server; `tsoracle` without a command runs `tsoracle serve file`");
  const file = command
    .command("file", { isDefault: true })
    .description("run a single server that stores its state in a directory")
    .addOption(
      option("--state-dir <dir>", "directory for the state; created if missing").default(STATE_DIR),
    )
    .addOption(
      option(
        "--require-data",
        "refuse to start if the directory contains no data. Set it in production after the first start. Warning: without it, a wrong path or a missing mount restarts every sequence at 0",
      ),
    );
  const listen = option(
    "--listen <host:port>",
    "address to listen on for clients; port 0 picks a free port",
  );
  addServeOptions(file, listen.default(LISTEN_DEFAULT)).action(
    async (_: unknown, command: Command) => {
      const flags = await readServeFlags<ServeFileFlags>(command);
      const { fileDriver } = await import("../../oracle/drivers/file.ts");
      const { takeOverRustDirectory } = await import("../../oracle/drivers/rust/migration.ts");
      const { runServer } = await import("./run-server.ts");
      await runServer(flags, async (logger) => {
        if (flags.requireData !== true) await checkDirectoryName(flags.stateDir, warnInLog(logger));
        await takeOverRustDirectory({ directory: flags.stateDir, logger });
        const driver = await fileDriver({
          directory: flags.stateDir,
          create: flags.requireData !== true,
          logger,
        });
        return { driver, close: () => driver.close() };
      });
    },
  );
  addServePaxos(command);
  addServeEtcd(command);
  addServePostgres(command);
}

interface InitFlags {
  readonly stateDir: string;
  readonly seedPhysicalMs: number;
}

export function addInit(program: Command): void {
  program
    .command("init")
    .description(
      "create a data directory for a single server whose timestamps start above a given time",
    )
    .addOption(option("--state-dir <dir>", "directory to create").default(STATE_DIR))
    .addOption(
      new Option(
        "--seed-physical-ms <ms>",
        "all timestamps will be above this time, in ms since 1970",
      )
        .argParser(parseWhole(0, PHYSICAL_MS_MAX))
        .default(0),
    )
    .action(async ({ stateDir, seedPhysicalMs }: InitFlags) => {
      await checkDirectoryName(stateDir);
      const { initFileDirectory } = await import("../../oracle/drivers/file.ts");
      await initFileDirectory({ directory: stateDir, seedPhysicalMs });
      process.stdout.write(
        `created ${stateDir}: its timestamps start above ${seedPhysicalMs} ms since 1970\n`,
      );
      if (seedPhysicalMs > 0 && Date.now() > seedPhysicalMs + CLOCK_JUMP_MS) {
        process.stderr.write(
          `note: that time is more than 10 years before this machine's clock (${new Date().toISOString()}), so the server would refuse to start. If the clock is correct, start it once with --accept-clock-jump\n`,
        );
      }
    });
}
