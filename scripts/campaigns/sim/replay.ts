/** Repeats a failed run of the simulator, or the steps that a node recorded before it stopped. */
import { readFileSync, statSync, writeFileSync } from "node:fs";
import { inspect } from "node:util";
import { messageOf } from "../../../src/lib/base/errors.ts";
import {
  decodeRun,
  isRecordedRun,
  type RecordedRun,
  replayRun,
} from "../../../src/paxos/node/recorder.ts";
import { SimulationFailure } from "../../../src/testing/cluster/failure.ts";
import { type TraceEvent, TraceRecorder } from "../../../src/testing/cluster/trace/trace.ts";
import { traceDiagram } from "../../../src/testing/diagram/diagram.ts";
import { simulateCluster } from "../../../test/support/simulators/cluster/simulation.ts";
import { formatTraceEvent } from "../../../test/support/simulators/cluster/trace-line.ts";
import { readFailureFile } from "./failure-file.ts";
import { exitWithUsageError } from "./options.ts";

export interface ReplayOptions {
  /** The HTML file to write the events to. If it is undefined, the events are printed. */
  readonly html: string | undefined;
  /** The maximum number of events on the page. The most recent events are kept. */
  readonly maxEvents: number | undefined;
}

export function replay(file: string, options: ReplayOptions): void {
  const isFile = statSync(file, { throwIfNoEntry: false })?.isFile() === true;
  const bytes = isFile ? readFileSync(file) : undefined;
  if (bytes !== undefined && isRecordedRun(bytes)) replayNode(file, bytes);
  else replayCluster(file, options);
}

function replayCluster(file: string, { html, maxEvents }: ReplayOptions): void {
  const { seed, profile, settings } = readFailureFile(file);
  const recorder = new TraceRecorder({ maxEvents });
  const trace =
    html === undefined
      ? (event: TraceEvent): void => console.log(formatTraceEvent(event))
      : recorder.trace;
  try {
    console.log(JSON.stringify(simulateCluster({ seed, profile, settings, trace }), undefined, 2));
  } catch (error) {
    console.error(inspect(error instanceof SimulationFailure ? error.cause : error, { depth: 8 }));
    process.exitCode = 1;
  }
  if (html !== undefined) writeDiagram(html, recorder.events, `seed ${seed}, profile ${profile}`);
}

function writeDiagram(file: string, events: readonly TraceEvent[], title: string): void {
  try {
    writeFileSync(file, traceDiagram(events, { title }));
  } catch (error) {
    exitWithUsageError(`--html ${file} cannot be written: ${messageOf(error)}`);
  }
  console.log(`${events.length} events drawn: ${file}`);
}

function replayNode(file: string, bytes: Uint8Array): void {
  const { steps, fault, replica } = replayRun(readRun(file, bytes));
  const { node, boot, role, ballot, image, sizes } = replica.inspect();
  console.log(inspect({ node, boot, role, ballot, image, sizes }, { depth: 8 }));
  if (fault === undefined) {
    console.log(
      `all ${steps} steps succeeded: the node was stopped by something outside the protocol's core`,
    );
    return;
  }
  console.error(inspect(fault, { depth: 8 }));
  console.error(`step ${steps} stopped the node, as it did before`);
  process.exitCode = 1;
}

function readRun(file: string, bytes: Uint8Array): RecordedRun {
  try {
    return decodeRun(bytes);
  } catch (error) {
    return exitWithUsageError(`${file}: ${messageOf(error)}`);
  }
}
