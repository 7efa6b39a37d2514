/** The series of a healthy cluster that starts and later goes through a rolling restart. */

interface Node {
  readonly id: number;
  readonly labels: string;
  /** The minute in which the node stops. It is back `DOWN_FOR` minutes later. */
  readonly stoppedAt: number;
}

const NODES: readonly Node[] = [
  { id: 1, labels: 'job="tsoracle",instance="a:9551"', stoppedAt: 25 },
  { id: 2, labels: 'job="tsoracle",instance="b:9551"', stoppedAt: 20 },
  { id: 3, labels: 'job="tsoracle",instance="c:9551"', stoppedAt: 15 },
];
const MINUTES = 41;
const DOWN_FOR = 2;
const FREE_BYTES = 900_000_000;

/** Returns the series by name, with one value per minute. */
export function rollingRestart(): Readonly<Record<string, string>> {
  return Object.assign({}, ...NODES.map(seriesOf));
}

function seriesOf(node: Node): Readonly<Record<string, string>> {
  const { labels } = node;
  const since = (minute: number): number =>
    minute < node.stoppedAt ? minute : minute - node.stoppedAt - DOWN_FOR;
  const own = (valueAt: (minute: number) => number): string =>
    minutes((minute) => (isDown(node, minute) ? undefined : valueAt(minute)));
  const peers = NODES.filter((peer) => peer !== node).flatMap((peer) => [
    [
      `tsoracle_peer_connected{${labels},peer="${peer.id}"}`,
      own((minute) => (isDown(peer, minute) ? 0 : 1)),
    ],
    [
      `tsoracle_peer_lag_entries{${labels},peer="${peer.id}"}`,
      own((minute) => (isDown(peer, minute) || isDown(peer, minute - 1) ? 30_000 : 5)),
    ],
  ]);
  return Object.fromEntries([
    [`up{${labels}}`, minutes((minute) => (isDown(node, minute) ? 0 : 1))],
    [`tsoracle_serving{${labels}}`, own((minute) => (leaderAt(minute) === node.id ? 1 : 0))],
    [
      `tsoracle_epoch{${labels}}`,
      own((minute) => (leaderAt(minute) === 0 ? 0 : 5 + leadersBefore(minute))),
    ],
    [`tsoracle_build_info{${labels},version="1.0.0"}`, own(() => 1)],
    [
      `process_start_time_seconds{${labels}}`,
      own((minute) => (minute < node.stoppedAt ? 0 : (node.stoppedAt + DOWN_FOR) * 60)),
    ],
    // The node creates its files at startup, and then the log grows.
    [
      `tsoracle_disk_free_bytes{${labels}}`,
      own((minute) => FREE_BYTES - (minute === 0 ? 0 : 50_000_000) - minute * 100_000),
    ],
    [`tsoracle_window_waits_total{${labels}}`, own((minute) => (since(minute) > 0 ? 1 : 0))],
    [
      `tsoracle_calls_total{${labels},method="GetTs",status="OK"}`,
      own((minute) => since(minute) * 1_000),
    ],
    [
      `tsoracle_calls_total{${labels},method="GetTs",status="UNAVAILABLE"}`,
      own((minute) => (since(minute) > 0 ? 10 : 0)),
    ],
    ...peers,
  ]);
}

function isDown({ stoppedAt }: Node, minute: number): boolean {
  return minute >= stoppedAt && minute < stoppedAt + DOWN_FOR;
}

/** There is no leader in the first minute. When a leader stops, another node takes over. */
function leaderAt(minute: number): number {
  if (minute < 1) return 0;
  if (minute < 20) return 2;
  return minute < 25 ? 1 : 3;
}

function leadersBefore(minute: number): number {
  if (minute < 20) return 0;
  return minute < 25 ? 1 : 2;
}

function minutes(valueAt: (minute: number) => number | undefined): string {
  return Array.from({ length: MINUTES }, (_, minute) => valueAt(minute) ?? "stale").join(" ");
}
