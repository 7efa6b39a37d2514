/**
 * The entry point `tsoracle/testing`: conformance suites and checkers, simulated clusters and
 * disks, and failures at chosen moments.
 */
export {
  FAILPOINT_SITES,
  type FailpointAction,
  type FailpointName,
  type FailpointSite,
} from "../base/failpoint-sites.ts";
export { armFailpoint, type FailpointResult, type Failure } from "../base/failpoints.ts";
export { countMarks, MARKS, type Mark } from "../base/marks.ts";
export { createPrng, type Prng } from "../base/prng.ts";
export {
  checkDeadlines,
  type DeadlineRules,
  type DeadlineViolation,
  type Standstill,
  type TimedCall,
} from "../checkers/deadlines.ts";
export {
  checkLinearizability,
  historyText,
  type KeyOperation,
  type LinearizabilityVerdict,
} from "../checkers/linearizability.ts";
export {
  type Answered,
  checkLeases,
  checkReigns,
  checkSafePoint,
  checkTimestampOrder,
  type FrontierRead,
  type HighWaterRead,
  type LeaseGrant,
  type LeaseHistory,
  type LeaseViolation,
  type ReignAnswer,
  type ReignViolation,
  type Release,
  type SafePointRead,
  type SafePointViolation,
  type TimestampGrant,
  type TimestampViolation,
  type UnknownLease,
} from "../checkers/oracle.ts";
export {
  type Assigned,
  checkSequence,
  type SequenceHistory,
  type SequenceRead,
  type SequenceReport,
  type SequenceRequest,
  type SequenceSummary,
  type SequenceViolation,
} from "../checkers/sequences.ts";
export { grantedBlocks } from "../oracle/blocks.ts";
export type { Fault, ScheduledFault } from "./cluster/fault.ts";
export {
  type MachineReport,
  type MachineSimulationOptions,
  simulateMachine,
} from "./cluster/machine-simulation.ts";
export {
  type ClusterObserver,
  type ObservedDisk,
  type ObservedProcess,
  Violation,
} from "./cluster/observed.ts";
export { type ClusterSettings, drawSettings, PROFILES, type Profile } from "./cluster/settings.ts";
export { type ShrinkOptions, type Shrunk, shrinkFailure } from "./cluster/shrink.ts";
export {
  type ClusterReport,
  SimulationFailure,
  type SimulationOptions,
  simulateCluster,
} from "./cluster/simulation.ts";
export { type Trace, type TraceEvent, TraceRecorder } from "./cluster/trace/trace.ts";
export { type DriverUnderTest, driverConformance } from "./conformance/driver.ts";
export { type LogConformanceTest, logConformance } from "./conformance/log.ts";
export type { LogPower, LogsUnderTest, MakeLogs } from "./conformance/log-fixture.ts";
export { type StoragePlace, storageConformance } from "./conformance/storage.ts";
export { type TransportConformanceTest, transportConformance } from "./conformance/transport.ts";
export type { TransportNetwork, TransportProcess } from "./conformance/transport-fixture.ts";
export { type DiagramOptions, traceDiagram } from "./diagram/diagram.ts";
export { traceText } from "./diagram/trace-text.ts";
export { FailoverCluster, type FailoverOptions, type FailurePlace } from "./failover/cluster.ts";
export type { FailoverNode } from "./failover/node.ts";
export {
  type FailoverReport,
  type FailoverSimulationOptions,
  failoverCommand,
  simulateFailover,
} from "./failover/simulation.ts";
export { type FailoverStep, parseSteps, stepsText } from "./failover/steps.ts";
export { type ArmedFailures, type ArmOptions, armFailures } from "./failpoints/arm.ts";
export { failuresText, parseFailures, type ScheduledFailure } from "./failpoints/schedule.ts";
export {
  DiskCrashed,
  FaultyDisk,
  type FaultyDiskOptions,
  type Operation,
  type PowerCut,
  systemError,
} from "./faulty-disk.ts";
export {
  type SingleNodeReport,
  type SingleNodeSettings,
  simulateSingleNode,
} from "./single-node.ts";
export { type StackOptions, type StackReport, simulateStack } from "./stack/simulation.ts";
