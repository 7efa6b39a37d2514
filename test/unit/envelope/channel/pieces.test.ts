/**
 * An object of the wrong type is refused when the host passes it, before any of its methods is
 * called. The error names the expected type.
 */
import { expect, test } from "vitest";
import { channel } from "../../../../src/envelope/channel.ts";
import { envelope } from "../../../../src/envelope/envelope.ts";
import { logDriver } from "../../../../src/oracle/drivers/log.ts";
import { OracleMachine } from "../../../../src/oracle/rules/machine.ts";
import { resolveServerOptions } from "../../../../src/server/shared/options.ts";
import { ScriptedLog } from "../../../support/oracle/scripted-log.ts";
import { TallyMachine } from "../../../support/paxos/tally-machine.ts";

const log = new ScriptedLog();
const machine = new OracleMachine();

test.each<readonly [message: string, make: () => unknown]>([
  [
    "machine ledger is undefined without apply(), and must be a StateMachine",
    () => Reflect.apply(envelope, undefined, [{ ledger: undefined }]),
  ],
  [
    "machine ledger is a Function without capture(), and must be a",
    () => Reflect.apply(envelope, undefined, [{ ledger: TallyMachine }]),
  ],
  [
    "log is a Promise without propose(), and must be a ReplicatedLog: await ",
    () => Reflect.apply(channel, undefined, [Promise.resolve(log), "ledger"]),
  ],
  [
    "log is undefined without propose(), and must be a ReplicatedLog (for a shared log, use channel(",
    () => Reflect.apply(logDriver, undefined, [{ machine }]),
  ],
  [
    "machine is undefined without begin(), and must be the OracleMachine that",
    () => Reflect.apply(logDriver, undefined, [{ log }]),
  ],
  [
    "driver is undefined without leadership(), and must be a ConsensusDriver",
    () => Reflect.apply(resolveServerOptions, undefined, [{}]),
  ],
  [
    "driver is a Promise without leadership(), and must be a",
    () => Reflect.apply(resolveServerOptions, undefined, [{ driver: Promise.resolve() }]),
  ],
])("%s", (message, make) => {
  expect(make).toThrow(`TSO_INVALID_OPTION: ${message}`);
});
