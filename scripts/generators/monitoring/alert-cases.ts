/** Test cases for `promtool test rules`: when each alert must fire, and when it must not. */

import { rollingRestart } from "./rolling-restart.ts";

export interface AlertCase {
  readonly title: string;
  /**
   * One value per minute, in promtool notation: `1+0x5` is 1 six times, and `stale` ends a series.
   */
  readonly series: Readonly<Record<string, string>>;
  readonly fires?: Firing;
  /** The times at which `alerts` must not fire. By default, this applies to all alerts. */
  readonly quiet?: { readonly at: readonly string[]; readonly alerts?: readonly string[] };
}

interface Firing {
  readonly alert: string;
  readonly at: string;
  readonly labels: Readonly<Record<string, string>>;
  /** The value as it is formatted in the summary. */
  readonly value?: string;
}

const A = 'job="tsoracle",instance="a:9551"';
const B = 'job="tsoracle",instance="b:9551"';
const C = 'job="tsoracle",instance="c:9551"';
const NODE = { job: "tsoracle", instance: "a:9551" };
const CLUSTER = { job: "tsoracle" };
const LEDGER = { ...CLUSTER, state_machine: "ledger" };

/** Builds a case in which one alert is inactive at `quietAt` and fires at `at`. */
function fires(
  alert: string,
  series: Readonly<Record<string, string>>,
  { quietAt, at, labels = {}, value }: Partial<Firing> & { quietAt: string; at: string },
): AlertCase {
  const firing = { alert, at, labels: { ...NODE, ...labels } };
  return {
    title: alert,
    series,
    quiet: { at: [quietAt], alerts: [alert] },
    fires: value === undefined ? firing : { ...firing, value },
  };
}

export const ALERT_CASES: readonly AlertCase[] = [
  {
    title: "a cluster without a majority",
    series: {
      [`up{${A}}`]: "1+0x10",
      [`up{${B}}`]: "1+0x3 0+0x7",
      [`up{${C}}`]: "1+0x3 0+0x7",
      [`tsoracle_serving{${A}}`]: "0+0x10",
      [`tsoracle_serving{${B}}`]: "1+0x3 stale",
      [`tsoracle_serving{${C}}`]: "0+0x3 stale",
    },
    quiet: { at: ["3m", "5m"], alerts: ["TsoracleNotServing"] },
    fires: { alert: "TsoracleNotServing", at: "7m", labels: CLUSTER },
  },
  {
    title: "every node is down, and none has any metrics",
    series: { [`up{${A}}`]: "0+0x10", [`up{${B}}`]: "0+0x10" },
    fires: { alert: "TsoracleNotServing", at: "3m", labels: CLUSTER },
  },
  {
    title: "every pod of one namespace disappears, while another namespace has the same job",
    series: {
      [`up{${A},namespace="prod"}`]: "1+0x3 stale",
      [`up{${B},namespace="prod"}`]: "1+0x9 stale",
      [`up{${C},namespace="test"}`]: "1+0x60",
    },
    quiet: { at: ["9m", "11m"], alerts: ["TsoracleTargetsGone"] },
    fires: { alert: "TsoracleTargetsGone", at: "60m", labels: { ...CLUSTER, namespace: "prod" } },
  },
  fires(
    "TsoracleNodeDown",
    { [`up{${A}}`]: "1+0x3 0+0x10", [`up{${B}}`]: "1+0x13" },
    { quietAt: "8m", at: "10m" },
  ),
  fires(
    "TsoraclePeerNotConnected",
    { [`up{${A}}`]: "1+0x13", [`tsoracle_peer_connected{${A},peer="2"}`]: "1+0x3 0+0x10" },
    { quietAt: "8m", at: "10m", labels: { peer: "2" } },
  ),
  {
    title: "a peer that is down does not also raise connection alerts",
    series: {
      [`up{${A}}`]: "1+0x20",
      [`up{${B}}`]: "0+0x20",
      [`tsoracle_peer_connected{${A},peer="2"}`]: "0+0x20",
    },
    quiet: { at: ["15m"], alerts: ["TsoraclePeerNotConnected"] },
  },
  {
    title: "outdated data raises one alert",
    series: {
      [`tsoracle_finding{${A},finding_code="data-outdated"}`]: "_x5 2+0x25",
      [`tsoracle_finding{${B},finding_code="data-outdated"}`]: "_x5 2+0x25",
    },
    quiet: { at: ["4m"], alerts: ["TsoracleDataOutdated"] },
    fires: { alert: "TsoracleDataOutdated", at: "7m", labels: CLUSTER },
  },
  {
    title: "learners that are not promoted raise one alert, and other findings do not",
    series: {
      [`tsoracle_finding{${A},finding_code="disk-low"}`]: "1+0x30",
      [`tsoracle_finding{${A},finding_code="too-few-voters"}`]: "_x5 1+0x25",
      [`tsoracle_finding{${B},finding_code="too-few-voters"}`]: "_x5 1+0x25",
    },
    quiet: { at: ["19m"], alerts: ["TsoracleTooFewVoters"] },
    fires: { alert: "TsoracleTooFewVoters", at: "21m", labels: CLUSTER },
  },
  fires(
    "TsoracleFindingPersists",
    // A change of severity does not restart the wait.
    { [`tsoracle_finding{${A},finding_code="log-problem"}`]: "_x5 1+0x20 2+0x20" },
    { quietAt: "34m", at: "36m", labels: { finding_code: "log-problem" } },
  ),
  {
    title: "a lasting note, and the findings of a slow rolling restart",
    series: {
      [`tsoracle_finding{${A},finding_code="last-fault"}`]: "0+0x60",
      [`tsoracle_finding{${A},finding_code="catching-up"}`]: "1+0x20 stale",
      [`tsoracle_finding{${B},finding_code="catching-up"}`]: "_x20 1+0x20 stale",
      [`tsoracle_finding{${C},finding_code="catching-up"}`]: "_x40 1+0x20 stale",
    },
    quiet: { at: ["20m", "40m", "60m"], alerts: ["TsoracleFindingPersists"] },
  },
  fires(
    "TsoraclePeerLags",
    {
      [`tsoracle_serving{${A}}`]: "1+0x30",
      [`tsoracle_peer_connected{${A},peer="2"}`]: "1+0x30",
      [`tsoracle_peer_lag_entries{${A},peer="2"}`]: "0+0x3 50000+0x27",
    },
    { quietAt: "15m", at: "20m", labels: { peer: "2" }, value: "50k" },
  ),
  {
    title: "a peer that repeatedly catches up, and lag reported by a follower",
    series: {
      [`tsoracle_serving{${A}}`]: "1+0x30",
      [`tsoracle_serving{${B}}`]: "0+0x30",
      [`tsoracle_peer_connected{${A},peer="2"}`]: "1+0x30",
      [`tsoracle_peer_connected{${B},peer="1"}`]: "1+0x30",
      [`tsoracle_peer_lag_entries{${A},peer="2"}`]: "50000 50000 0 50000 50000 0 50000+0x3 0+0x20",
      [`tsoracle_peer_lag_entries{${B},peer="1"}`]: "50000+0x30",
    },
    quiet: { at: ["8m", "25m"], alerts: ["TsoraclePeerLags"] },
  },
  {
    title: "a leader that changes every two minutes",
    series: {
      [`tsoracle_epoch{${A}}`]: "7 7 8 8 9 9 10 10 11 11 12 12 13 13 14 14",
      [`tsoracle_epoch{${B}}`]: "7 7 8 8 9 9 10 10 11 11 12 12 13 13 14 14",
    },
    quiet: { at: ["10m"], alerts: ["TsoracleLeaderChangesOften"] },
    fires: { alert: "TsoracleLeaderChangesOften", at: "13m", labels: CLUSTER, value: "6" },
  },
  {
    title: "three new leaders, each after a period without a leader",
    series: { [`tsoracle_epoch{${A}}`]: "7 0 8 0 9 0 10+0x20" },
    quiet: { at: ["10m", "20m"], alerts: ["TsoracleLeaderChangesOften"] },
  },
  {
    title: "10% of calls fail, and redirects are not failures",
    series: {
      [`tsoracle_calls_total{${A},method="GetTs",status="OK"}`]: "0+900x20",
      [`tsoracle_calls_total{${A},method="GetTs",status="UNAVAILABLE"}`]: "0x5 0+100x15",
      [`tsoracle_calls_total{${B},method="GetTs",status="FAILED_PRECONDITION"}`]: "0+0x20",
    },
    quiet: { at: ["6m"], alerts: ["TsoracleCallsFail"] },
    fires: { alert: "TsoracleCallsFail", at: "16m", labels: CLUSTER, value: "10%" },
  },
  fires(
    "TsoracleWindowWaits",
    { [`tsoracle_window_waits_total{${A}}`]: "0+0x3 1+1x30" },
    { quietAt: "17m", at: "22m" },
  ),
  fires(
    "TsoracleFlushesSlow",
    {
      [`tsoracle_flush_duration_seconds_bucket{${A},le="0.2048"}`]: "0+0x30",
      [`tsoracle_flush_duration_seconds_bucket{${A},le="0.4096"}`]: "0+100x30",
      [`tsoracle_flush_duration_seconds_bucket{${A},le="+Inf"}`]: "0+100x30",
    },
    { quietAt: "9m", at: "12m", value: "407.6ms" },
  ),
  fires(
    "TsoracleWriteHangs",
    {
      [`tsoracle_write_in_progress_seconds{${A}}`]: "0 0.01 0 60+60x10",
      [`tsoracle_serving{${A}}`]: "1+0x13",
    },
    { quietAt: "3m", at: "5m", value: "3m 0s" },
  ),
  fires(
    "TsoracleFollowerWriteHangs",
    {
      [`tsoracle_write_in_progress_seconds{${A}}`]: "0 0.01 0 60+60x10",
      [`tsoracle_serving{${A}}`]: "0+0x13",
    },
    { quietAt: "7m", at: "9m", value: "7m 0s" },
  ),
  fires(
    "TsoracleDiskNearlyFull",
    { [`tsoracle_disk_free_bytes{${A}}`]: "1000000000+0x3 209715200+0x10" },
    { quietAt: "8m", at: "10m", value: "200Mi" },
  ),
  fires(
    "TsoracleDiskFullSoon",
    { [`tsoracle_disk_free_bytes{${A}}`]: "10000000000-10000000x240" },
    { quietAt: "100m", at: "150m" },
  ),
  {
    title: "a new node whose log grows until its first snapshot",
    series: { [`tsoracle_disk_free_bytes{${A}}`]: "1000000000 900000000-200000x240" },
    quiet: { at: ["10m", "90m", "130m", "240m"], alerts: ["TsoracleDiskFullSoon"] },
  },
  fires(
    "TsoracleStoreUnavailable",
    { [`tsoracle_store_unavailable{${A}}`]: "0+0x3 1+0x5" },
    { quietAt: "4m", at: "6m" },
  ),
  {
    title: "an etcd database that fills up",
    series: { [`tsoracle_store_warning{${A},about="quota"}`]: "1+0x20 2+0x10" },
    quiet: { at: ["14m", "22m"], alerts: ["TsoracleStoreFails"] },
    fires: { alert: "TsoracleStoreFails", at: "25m", labels: { ...CLUSTER, about: "quota" } },
  },
  {
    title: "an outdated etcd version",
    series: { [`tsoracle_store_warning{${A},about="release"}`]: "1+0x30" },
    quiet: { at: ["14m"] },
    fires: { alert: "TsoracleStoreNeedsCare", at: "16m", labels: { ...CLUSTER, about: "release" } },
  },
  {
    title: "a differing replica that only one scrape sees",
    series: {
      [`tsoracle_machine_differing_replicas{${A},state_machine="ledger"}`]: "0+0x3 1 0+0x20",
      [`tsoracle_machine_differing_replicas{${A},state_machine="jobs"}`]: "0+0x25",
    },
    quiet: { at: ["3m", "22m"], alerts: ["TsoracleReplicasDiffer"] },
    fires: { alert: "TsoracleReplicasDiffer", at: "6m", labels: LEDGER },
  },
  {
    title: "a migration that fails on one leader after the other",
    series: {
      [`tsoracle_machine_migration_failed{${A},state_machine="ledger"}`]: "0+0x3 1+0x2 0+0x10",
      [`tsoracle_machine_migration_failed{${B},state_machine="ledger"}`]: "0+0x6 1+0x10",
    },
    quiet: { at: ["8m"], alerts: ["TsoracleMigrationFails"] },
    fires: { alert: "TsoracleMigrationFails", at: "10m", labels: LEDGER },
  },
  ...Object.entries({ failing: 1, lag_seconds: 300, retention_ratio: 0.5 }).map(
    ([metric, limit]): AlertCase => ({
      title: `a consumer whose ${metric} stays at ${limit}`,
      series: {
        [`tsoracle_machine_consumer_${metric}{${A},state_machine="ledger",state_consumer="email"}`]: `0+0x3 ${limit}+0x10 0+0x10`,
      },
      quiet: { at: ["8m", "17m"], alerts: ["TsoracleConsumerStalled"] },
      fires: {
        alert: "TsoracleConsumerStalled",
        at: "10m",
        labels: { ...LEDGER, state_consumer: "email" },
      },
    }),
  ),
  {
    title: "an archive that fails on one of two nodes, and is repaired",
    series: {
      [`tsoracle_archive_failing{${A}}`]: "0+0x3 1+0x10 0+0x10",
      [`tsoracle_archive_failing{${B}}`]: "0+0x25",
    },
    quiet: { at: ["8m", "17m"] },
    fires: { alert: "TsoracleArchiveFails", at: "10m", labels: NODE },
  },
  {
    title: "an archive that repairs itself within minutes",
    series: { [`tsoracle_archive_failing{${A}}`]: "0+0x3 1+0x3 0+0x10" },
    quiet: { at: ["7m", "9m", "12m"] },
  },
  {
    title: "a state that passes its warning size",
    series: {
      [`tsoracle_state_bytes{${A}}`]: "499+0x3 500+0x30",
      [`tsoracle_state_warning_bytes{${A}}`]: "500+0x40",
      [`tsoracle_state_limit_bytes{${A}}`]: "1000+0x40",
    },
    quiet: { at: ["18m"] },
    fires: { alert: "TsoracleStateLarge", at: "20m", labels: CLUSTER },
  },
  {
    title: "a state that is almost full",
    series: {
      [`tsoracle_state_bytes{${A}}`]: "940+0x3 960+0x10",
      [`tsoracle_state_limit_bytes{${A}}`]: "1000+0x20",
    },
    quiet: { at: ["5m"] },
    fires: { alert: "TsoracleStateFull", at: "7m", labels: CLUSTER, value: "96%" },
  },
  fires(
    "TsoracleSequencesNearLimit",
    {
      [`tsoracle_sequences{${A}}`]: "8000+0x3 8500+0x30",
      [`tsoracle_sequences_limit{${A}}`]: "10000+0x40",
    },
    { quietAt: "18m", at: "20m", value: "85%" },
  ),
  fires(
    "TsoracleClaimsNearLimit",
    {
      [`tsoracle_claims{${A}}`]: "790+0x3 800+0x30",
      [`tsoracle_claims_limit{${A}}`]: "1000+0x40",
    },
    { quietAt: "8m", at: "10m", value: "80%" },
  ),
  {
    title: "sequences that are at their limit until it is raised",
    series: {
      [`tsoracle_serving{${A}}`]: "1+0x20",
      [`tsoracle_sequences{${A}}`]: "9999+0x3 10000+0x16",
      [`tsoracle_sequences_limit{${A}}`]: "10000+0x7 20000+0x12",
    },
    quiet: { at: ["3m", "8m"], alerts: ["TsoracleSequencesExhausted"] },
    fires: { alert: "TsoracleSequencesExhausted", at: "5m", labels: CLUSTER },
  },
  {
    title: "claims that are at their limit until it is raised",
    series: {
      [`tsoracle_serving{${A}}`]: "1+0x20",
      [`tsoracle_claims{${A}}`]: "999+0x3 1000+0x16",
      [`tsoracle_claims_limit{${A}}`]: "1000+0x7 2000+0x12",
    },
    quiet: { at: ["3m", "8m"], alerts: ["TsoracleClaimsExhausted"] },
    fires: { alert: "TsoracleClaimsExhausted", at: "5m", labels: CLUSTER },
  },
  {
    title: "claims that return to their limit after each expiry",
    series: {
      [`tsoracle_serving{${A}}`]: "1+0x20",
      [`tsoracle_claims{${A}}`]: "990 1000 990 1000 990 1000 990+0x14",
      [`tsoracle_claims_limit{${A}}`]: "1000+0x20",
    },
    quiet: { at: ["11m"], alerts: ["TsoracleClaimsExhausted"] },
    fires: { alert: "TsoracleClaimsExhausted", at: "4m", labels: CLUSTER },
  },
  {
    title: "limits that are reached only in the outdated state of a node that does not serve",
    series: {
      [`tsoracle_serving{${A}}`]: "1+0x10",
      [`tsoracle_serving{${B}}`]: "0+0x10",
      [`tsoracle_sequences{${B}}`]: "10000+0x10",
      [`tsoracle_sequences_limit{${B}}`]: "10000+0x10",
      [`tsoracle_claims{${B}}`]: "1000+0x10",
      [`tsoracle_claims_limit{${B}}`]: "1000+0x10",
    },
    quiet: { at: ["10m"], alerts: ["TsoracleSequencesExhausted", "TsoracleClaimsExhausted"] },
  },
  ...[
    { [`tsoracle_sessions{${A}}`]: "79+0x3 80+0x30" },
    { [`tsoracle_session_answers{${A}}`]: "799+0x3 800+0x30" },
    { [`tsoracle_sessions_evicted_total{${A}}`]: "0+0x3 1+1x30" },
  ].map((series) =>
    fires(
      "TsoracleSessionsNearLimit",
      {
        [`tsoracle_sessions_limit{${A}}`]: "100+0x40",
        [`tsoracle_session_answers_limit{${A}}`]: "1000+0x40",
        ...series,
      },
      { quietAt: "18m", at: "20m" },
    ),
  ),
  {
    title: "sessions that expire after they were turned off",
    series: {
      [`tsoracle_sessions{${A}}`]: "5+0x30",
      [`tsoracle_sessions_limit{${A}}`]: "0+0x30",
    },
    quiet: { at: ["20m"], alerts: ["TsoracleSessionsNearLimit"] },
  },
  fires(
    "TsoracleFileDescriptorsNearLimit",
    {
      [`process_open_fds{${A}}`]: "100+0x3 900+0x30",
      [`process_max_fds{${A}}`]: "1000+0x40",
      [`tsoracle_build_info{${A},version="1.0.0"}`]: "1+0x40",
    },
    { quietAt: "13m", at: "15m", value: "90%" },
  ),
  {
    title: "another program on the same Prometheus",
    series: {
      'process_open_fds{job="other",instance="x"}': "900+0x40",
      'process_max_fds{job="other",instance="x"}': "1000+0x40",
      'process_start_time_seconds{job="other",instance="x"}': "0+60x40",
      'up{job="other",instance="x"}': "0+0x40",
    },
    quiet: { at: ["30m"] },
  },
  fires(
    "TsoracleEventLoopSlow",
    { [`tsoracle_event_loop_delay_seconds{${A},quantile="0.99"}`]: "0.01+0x3 0.5+0x30" },
    { quietAt: "13m", at: "15m", labels: { quantile: "0.99" }, value: "500ms" },
  ),
  fires(
    "TsoracleCertificateExpiresSoon",
    {
      // It has 14 days left after 10 minutes.
      [`tsoracle_certificate_expiry_timestamp_seconds{${A},use="peer-ca"}`]: "1210200+0x20",
      [`tsoracle_certificate_lifetime_seconds{${A},use="peer-ca"}`]: "31536000+0x20",
    },
    { quietAt: "14m", at: "20m", labels: { use: "peer-ca" }, value: "13d 23h 50m 0s" },
  ),
  {
    title: "a certificate for one hour that is renewed in time",
    series: {
      [`tsoracle_certificate_expiry_timestamp_seconds{${A},use="server"}`]: "3600+0x39 6000+0x30",
      [`tsoracle_certificate_lifetime_seconds{${A},use="server"}`]: "3600+0x70",
    },
    quiet: { at: ["10m", "39m", "70m"] },
  },
  fires(
    "TsoracleCertificateExpired",
    { [`tsoracle_certificate_expiry_timestamp_seconds{${A},use="server"}`]: "300+0x10" },
    { quietAt: "4m", at: "7m", labels: { use: "server" } },
  ),
  fires(
    "TsoracleReloadFails",
    { [`tsoracle_reload_failed{${A},files="access"}`]: "0+0x3 1+0x10" },
    { quietAt: "8m", at: "10m", labels: { files: "access" } },
  ),
  fires(
    "TsoracleRestartsOften",
    {
      [`process_start_time_seconds{${A}}`]:
        "0 0 120 120 stale 300 300 stale 480 480 stale 660 stale",
      [`tsoracle_build_info{${A},version="1.0.0"}`]: "1 1 1 1 stale 1 1 stale 1 1 stale 1 stale",
    },
    { quietAt: "9m", at: "20m", value: "4" },
  ),
  fires(
    "TsoracleLogLinesDropped",
    { [`tsoracle_log_lines_dropped_total{${A}}`]: "0+0x3 100+10x20" },
    { quietAt: "6m", at: "12m" },
  ),
  {
    title: "three nodes that start, serve, and are restarted one after the other",
    series: rollingRestart(),
    quiet: { at: ["1m", "3m", "10m", "16m", "17m", "21m", "22m", "26m", "27m", "30m", "40m"] },
  },
];
