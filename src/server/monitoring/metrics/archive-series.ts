/** Metrics for an application's archive. */
import type { ArchiveReadings } from "../../../log-status.ts";
import type { Series } from "./series-types.ts";

export const ARCHIVE_SERIES: readonly Series[] = [
  {
    name: "tsoracle_archive_failing",
    type: "gauge",
    help: "1 if any archive that this node writes is failing, lagging or has stopped, otherwise 0.",
    read: ({ server: { log } }) => {
      const problems = log?.application?.problems;
      return problems && Number(problems.some(({ code }) => code === "archive-failing"));
    },
  },
  gauge(
    "tsoracle_archive_lag_seconds",
    "Age of the newest moment that the archive can restore, in seconds.",
    ({ lagMs }) => lagMs / 1_000,
  ),
  gauge(
    "tsoracle_archive_oldest_timestamp_seconds",
    "Oldest time that the archive can restore, in seconds since 1970.",
    ({ ranges }) => toSeconds(ranges[0]?.fromMs),
  ),
  gauge(
    "tsoracle_archive_newest_timestamp_seconds",
    "Newest time that the archive has recorded as restorable, in seconds since 1970.",
    ({ ranges }) => toSeconds(ranges.at(-1)?.throughMs),
  ),
  gauge(
    "tsoracle_archive_gaps",
    "Number of periods between the oldest and the newest time that the archive cannot restore.",
    ({ ranges }) => Math.max(0, ranges.length - 1),
  ),
];

function gauge(
  name: string,
  help: string,
  read: (archive: ArchiveReadings) => number | undefined,
): Series {
  return {
    name,
    type: "gauge",
    help,
    read: ({ server: { log } }) => log?.application?.archive && read(log.application.archive),
  };
}

function toSeconds(ms: number | undefined): number | undefined {
  return ms === undefined ? undefined : ms / 1_000;
}
