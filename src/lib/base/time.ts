/**
 * The only reader of times that people or programs have written. `Date.parse` guesses: it reads a
 * time without a zone as local, 30 February as a day in March, and CST as Chicago's zone.
 */

export type ParsedTime =
  /** `ms` is since 1970. Unless it is exact, a finer fraction or a leap second was cut off. */
  | { readonly status: "instant"; readonly ms: number; readonly isExact: boolean }
  /** A time without a zone, or a date without a time. `ms` takes it for UTC. */
  | { readonly status: "local" | "date"; readonly ms: number; readonly problem: string }
  /** `problem` is a clause, such as "that date does not exist". */
  | { readonly status: "invalid"; readonly problem: string };

type Fields = Readonly<Partial<Record<FieldName, string>>>;
type FieldName =
  | "weekday"
  | "year"
  | "month"
  | "day"
  | "hour"
  | "minute"
  | "second"
  | "fraction"
  | "half"
  | "zone";

const LENGTH_MAX = 128;
const MINUTE_MS = 60_000;
const DAY_MS = 24 * 60 * MINUTE_MS;
/** The range of a `Date`, on either side of 1970. */
const MS_MAX = 100_000_000 * DAY_MS;

const WEEKDAYS = "sunday monday tuesday wednesday thursday friday saturday".split(" ");
const MONTHS =
  "january february march april may june july august september october november december".split(
    " ",
  );
const MONTH_DAYS = [31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];

/**
 * The offsets of zone names, in hours. Names with several meanings, such as BST, CST, IST and PST,
 * are left out.
 */
const ZONE_HOURS: ReadonlyMap<string, number> = new Map(
  Object.entries({
    z: 0,
    ut: 0,
    utc: 0,
    gmt: 0,
    wet: 0,
    west: 1,
    cet: 1,
    cest: 2,
    eet: 2,
    eest: 3,
    sast: 2,
    hkt: 8,
    jst: 9,
    aest: 10,
    aedt: 11,
    nzst: 12,
    nzdt: 13,
    est: -5,
    edt: -4,
    mst: -7,
    mdt: -6,
    pdt: -7,
  }),
);

const WEEKDAY = "(?:(?<weekday>[a-z]+),? )?";
const YEAR = String.raw`(?<year>\d{4})`;
const MONTH_AND_DAY = String.raw`(?<month>[a-z]+) (?<day>\d\d?),?`;
const FRACTION = String.raw`(?:[.,](?<fraction>\d+))?`;
const CLOCK = String.raw`(?<hour>\d\d?):(?<minute>\d\d)(?::(?<second>\d\d)${FRACTION})?(?: (?<half>[ap]m)\b)?`;
const ZONE = "(?: ?(?<zone>[a-z+-].*))?";

/** The layouts of a time in lower case, with single spaces. */
const LAYOUTS: readonly RegExp[] = [
  // RFC 3339, Python, Go, PostgreSQL and systemd: Mon 2024-03-04 13:05:00 UTC
  String.raw`(?<year>\d{4}|[+-]\d{6})[-/](?<month>\d\d)[-/](?<day>\d\d)(?:[t ]${CLOCK}${ZONE})?`,
  // The basic format of ISO 8601: 20240304T130500Z
  String.raw`${YEAR}(?<month>\d\d)(?<day>\d\d)t(?<hour>\d\d)(?<minute>\d\d)(?:(?<second>\d\d)${FRACTION})?${ZONE}`,
  // HTTP and email: Mon, 04 Mar 2024 13:05:00 GMT
  String.raw`(?<day>\d\d?) (?<month>[a-z]+) ${YEAR}(?: ${CLOCK}${ZONE})?`,
  // JavaScript: Mon Mar 04 2024 14:05:00 GMT+0100 (Central European Standard Time)
  `${MONTH_AND_DAY} ${YEAR}(?:,? ${CLOCK}${ZONE})?`,
  // Git: Mon Mar 4 14:05:00 2024 +0100
  `${MONTH_AND_DAY} ${CLOCK} ${YEAR}${ZONE}`,
  // The command `date`: Mon Mar 4 13:05:00 UTC 2024
  `${MONTH_AND_DAY} ${CLOCK}${ZONE} ${YEAR}`,
].map((layout) => new RegExp(`^${WEEKDAY}${layout}$`));

/**
 * What may follow an offset, and adds nothing to it: the zone's name as Go, Java or JavaScript
 * prints it, and Go's monotonic clock.
 */
const REMARK = String.raw`(?: [a-z]{3,5}| [+-]\d+|\[[\w/+-]+\]| \(.+\))?(?: m=[+-][\d.]+)?`;
/** "UTC+01" is not accepted, because POSIX gives it the opposite sign. */
const OFFSET = new RegExp(
  String.raw`^(?:(?:utc|gmt)(?=.\d\d:?\d\d))?([+-])([01]\d|2[0-3])(?::?([0-5]\d)(?::?([0-5]\d))?)?${REMARK}$`,
);

/** Reads a time. Case and surrounding whitespace do not matter. */
export function parseTime(text: string): ParsedTime {
  const fields = text.length > LENGTH_MAX ? undefined : findFields(text);
  if (fields === undefined) return invalid("its format is unknown");
  const days = countDays(fields);
  if (days === undefined) return invalid("that date does not exist");
  const { weekday, hour, second, fraction = "", zone } = fields;
  // 1 January 1970 was a Thursday.
  if (
    weekday !== undefined &&
    WEEKDAYS[findName(WEEKDAYS, weekday)] !== WEEKDAYS.at((days + 4) % 7)
  ) {
    return invalid("its weekday does not match its date");
  }
  const clockMs = readClock(fields);
  if (clockMs === undefined) return invalid("that time of day does not exist");
  const offsetMs = zone === undefined ? 0 : readZone(zone);
  if (offsetMs === undefined) {
    return invalid("its zone is unknown or ambiguous, and needs an offset such as +01:00 instead");
  }
  const ms = days * DAY_MS + clockMs - offsetMs;
  if (Math.abs(ms) > MS_MAX) return invalid("it is outside the range of a Date");
  if (hour === undefined) return { status: "date", ms, problem: "it has no time of day" };
  if (zone === undefined) return { status: "local", ms, problem: "it has no zone" };
  return { status: "instant", ms, isExact: second !== "60" && !/[1-9]/.test(fraction.slice(3)) };
}

function findFields(text: string): Fields | undefined {
  const plain = text.trim().replace(/\s+/g, " ").toLowerCase();
  for (const layout of LAYOUTS) {
    const fields = layout.exec(plain)?.groups;
    if (fields !== undefined) return fields;
  }
  return undefined;
}

/** Returns the days since 1970 in the Gregorian calendar, or undefined if there is no such date. */
function countDays(fields: Fields): number | undefined {
  const year = Number(fields.year);
  const month = Number(fields.month) || findName(MONTHS, fields.month ?? "") + 1;
  const day = Number(fields.day);
  const leapDays = countLeapYears(year) - countLeapYears(year - 1);
  const lengths = MONTH_DAYS.with(1, 28 + leapDays);
  if (month < 1 || day < 1 || day > (lengths[month - 1] ?? 0)) return undefined;
  const beforeYear = 365 * (year - 1970) + countLeapYears(year - 1) - countLeapYears(1969);
  return lengths.slice(0, month - 1).reduce((sum, length) => sum + length, beforeYear + day - 1);
}

/** Counts the leap years after the year 0, through `year`. */
function countLeapYears(year: number): number {
  return Math.floor(year / 4) - Math.floor(year / 100) + Math.floor(year / 400);
}

/** Returns the ms since midnight. A leap second counts as the second before it. */
function readClock(fields: Fields): number | undefined {
  const { half, fraction = "" } = fields;
  const written = Number(fields.hour ?? 0);
  const minute = Number(fields.minute ?? 0);
  const second = Number(fields.second ?? 0);
  if (half !== undefined && (written < 1 || written > 12)) return undefined;
  if (minute > 59 || second > (minute === 59 ? 60 : 59)) return undefined;
  const afternoon = half === "pm" ? 12 : 0;
  const hour = half === undefined ? written : (written % 12) + afternoon;
  const withinMinute = Math.min(second, 59) * 1_000 + Number(fraction.slice(0, 3).padEnd(3, "0"));
  const ms = (hour * 60 + minute) * MINUTE_MS + withinMinute;
  // ISO 8601 allows 24:00 for the end of a day.
  return ms <= DAY_MS ? ms : undefined;
}

/** Returns how far a zone is ahead of UTC, in ms. */
function readZone(zone: string): number | undefined {
  const named = ZONE_HOURS.get(zone.replace(/(?<=^z)\[[\w/]+\]$/, ""));
  if (named !== undefined) return named * 60 * MINUTE_MS;
  const [, sign, hours, minutes = 0, seconds = 0] = OFFSET.exec(zone) ?? [];
  if (sign === undefined) return undefined;
  const ms = (Number(hours) * 60 + Number(minutes)) * MINUTE_MS + Number(seconds) * 1_000;
  return sign === "-" ? -ms : ms;
}

/** Returns the position of an English name or its first three letters, or -1. */
function findName(names: readonly string[], word: string): number {
  return names.findIndex((name) => word === name || word === name.slice(0, 3));
}

function invalid(problem: string): ParsedTime {
  return { status: "invalid", problem };
}
