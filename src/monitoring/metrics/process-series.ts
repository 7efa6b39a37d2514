/** What the process reports about itself. Names without `tsoracle_` are those of all exporters. */
import type { Series } from "./series-types.ts";

export const PROCESS_SERIES: readonly Series[] = [
  {
    name: "tsoracle_event_loop_delay_seconds",
    type: "summary", // only a summary may have the label "quantile"
    help: "How late the event loop was since the last scrape, in seconds, by quantile.",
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
    help: "Lines of the server's log that were dropped because their reader was too slow.",
    read: ({ process }) => process.logLinesDropped,
  },
  {
    name: "process_start_time_seconds",
    type: "gauge",
    help: "When the process started, in seconds since 1970.",
    read: ({ process }) => process.startedAtMs / 1000,
  },
  {
    name: "process_cpu_seconds_total",
    type: "counter",
    help: "Processor time that the process has used, in seconds.",
    read: ({ process }) => process.cpuSeconds,
  },
  {
    name: "process_resident_memory_bytes",
    type: "gauge",
    help: "Memory that the process occupies, in bytes.",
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
    help: "File descriptors that the process may open.",
    read: ({ process }) => process.maxDescriptors,
  },
  {
    name: "nodejs_heap_used_bytes",
    type: "gauge",
    help: "Memory that the heap of JavaScript uses, in bytes.",
    read: ({ process }) => process.heapUsedBytes,
  },
];
