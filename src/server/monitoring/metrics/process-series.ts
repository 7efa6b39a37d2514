/** Process metrics. Names without the `tsoracle_` prefix follow common exporter conventions. */
import type { Series } from "./series-types.ts";

export const PROCESS_SERIES: readonly Series[] = [
  {
    name: "tsoracle_event_loop_delay_seconds",
    type: "summary", // only a summary may have the label "quantile"
    help: "Event loop delay since the last scrape, in seconds, by quantile.",
    labels: ["quantile"],
    read: ({ process: { eventLoopDelay } }) => [
      { labels: { quantile: "0.5" }, value: eventLoopDelay.p50 },
      { labels: { quantile: "0.99" }, value: eventLoopDelay.p99 },
      { labels: { quantile: "1" }, value: eventLoopDelay.max },
    ],
  },
  {
    name: "tsoracle_log_lines_dropped_total",
    type: "counter",
    help: "Log lines dropped because the reader of the server's output was too slow.",
    read: ({ process }) => process.logLinesDropped,
  },
  {
    name: "process_start_time_seconds",
    type: "gauge",
    help: "Start time of the process, in seconds since the Unix epoch.",
    read: ({ process }) => process.startedAtMs / 1000,
  },
  {
    name: "process_cpu_seconds_total",
    type: "counter",
    help: "CPU time used by the process, in seconds.",
    read: ({ process }) => process.cpuSeconds,
  },
  {
    name: "process_resident_memory_bytes",
    type: "gauge",
    help: "Resident memory of the process, in bytes.",
    read: ({ process }) => process.residentBytes,
  },
  {
    name: "process_open_fds",
    type: "gauge",
    help: "Open file descriptors.",
    read: ({ process }) => process.openDescriptors,
  },
  {
    name: "process_max_fds",
    type: "gauge",
    help: "Maximum number of open file descriptors.",
    read: ({ process }) => process.maxDescriptors,
  },
  {
    name: "nodejs_heap_used_bytes",
    type: "gauge",
    help: "JavaScript heap in use, in bytes.",
    read: ({ process }) => process.heapUsedBytes,
  },
];
