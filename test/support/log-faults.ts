/** The fault schedule of every log backend: each server is killed, and frozen, while invoices arrive. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { type InvoiceProgram, type InvoiceService, waitUntil } from "./invoice-service.ts";

/** The time after the log's own recovery within which every process must issue invoices again. */
const RESUMES_WITHIN_MS = 15_000;
const PLAIN_APPEND_INTERVAL_MS = 500;
/** The ledger skips this entry. */
const PLAIN_ENTRY = Buffer.from('{"type":"probe"}');

/** The servers of a log, numbered from 0. The schedule awaits the result of each method. */
export interface LogServers {
  readonly count: number;
  kill(server: number): unknown;
  restart(server: number): unknown;
  /** Stops a server without closing its connections. */
  freeze(server: number): unknown;
  thaw(server: number): unknown;
  /**
   * Isolates the primary, restarts it read-only with an unreplicated entry, and then promotes its
   * standby. Only a log whose failover is managed externally has this fault.
   */
  demotePrimary?(): unknown;
  /** Resolves once the log can survive the next fault. */
  waitUntilHealthy(): Promise<unknown>;
  /**
   * Makes one attempt to append to the program's log, and resolves if that is acknowledged. It uses
   * a new connection and none of the backend's code, and gives up after a few seconds.
   */
  appendPlainly(program: InvoiceProgram, bytes: Buffer): Promise<unknown>;
}

/**
 * Runs the schedule on services that have started. Each fault lasts until all of them have resumed.
 * Call their `audit` afterwards.
 *
 * @param report receives the times of each step
 */
export async function runFaultSchedule(
  services: readonly InvoiceService[],
  servers: LogServers,
  report: (line: string) => void,
): Promise<void> {
  async function step(name: string, act: () => unknown): Promise<void> {
    await act();
    await Promise.all(services.map((service) => checkResumption(service, name)));
  }

  /** Each service is timed against its own log, because streams and topics recover separately. */
  async function checkResumption(service: InvoiceService, name: string): Promise<void> {
    const { program } = service;
    const actedAt = performance.now();
    const recoveredAt = await waitForPlainAppend(servers, program, name);
    await service.issueOnEach();
    const logMs = Math.round(recoveredAt - actedAt);
    const serviceMs = Math.round(performance.now() - recoveredAt);
    const line = `${name}: the log took ${logMs} ms, and the ${program.name} service ${serviceMs} ms more`;
    report(line);
    assert(serviceMs <= RESUMES_WITHIN_MS, `${line}, but may take ${RESUMES_WITHIN_MS}`);
  }

  await servers.waitUntilHealthy();
  await issueDuring(services, async () => {
    if (servers.demotePrimary !== undefined) {
      await step("demote the primary", () => servers.demotePrimary?.());
      await step("the new standby is in sync", () => servers.waitUntilHealthy());
    }
    for (const [fault, repair] of [
      ["kill", "restart"],
      ["freeze", "thaw"],
    ] as const) {
      for (let server = 0; server < servers.count; server++) {
        await step(`${fault} server ${server}`, () => servers[fault](server));
        await step(`${repair} server ${server}`, () => servers[repair](server));
        await step(`server ${server} is in sync`, () => servers.waitUntilHealthy());
      }
      await step("kill the leading processes", () =>
        Promise.all(services.map((service) => service.killLeader())),
      );
    }
  });
}

/** Runs `faults` once, while orders arrive at every service. */
function issueDuring(
  services: readonly InvoiceService[],
  faults: () => Promise<void>,
): Promise<void> {
  const [first, ...others] = services;
  return first === undefined ? faults() : first.issueDuring(() => issueDuring(others, faults));
}

/**
 * Returns the time of the first acknowledgement. Attempts overlap, because waiting for one that
 * hangs on a frozen server would date the recovery too late, in the service's favour.
 */
async function waitForPlainAppend(
  servers: LogServers,
  program: InvoiceProgram,
  step: string,
): Promise<number> {
  let acknowledgedAt = Number.POSITIVE_INFINITY;
  async function attempt(): Promise<void> {
    await servers.appendPlainly(program, PLAIN_ENTRY);
    acknowledgedAt = Math.min(acknowledgedAt, performance.now());
  }
  await waitUntil(`a plain append in the step "${step}"`, async () => {
    await Promise.any([attempt(), sleep(PLAIN_APPEND_INTERVAL_MS)]);
    return Number.isFinite(acknowledgedAt);
  });
  return acknowledgedAt;
}
