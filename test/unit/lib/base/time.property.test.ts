/** Parsing of dates and times. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseDate } from "../../../../src/cli/options/values.ts";
import { parseTime } from "../../../../src/lib/base/time.ts";
import { property } from "../../../support/property.ts";

const instant = (ms: number) => ({ status: "instant", ms, isExact: true });
const pad = (count: number) => String(count).padStart(2, "0");
const dates = fc.date({
  min: new Date("1000-01-02T00:00Z"),
  max: new Date("9999-12-30T00:00Z"),
  noInvalidDate: true,
});

property(
  "every Date is read back from its ISO form",
  fc.property(fc.date({ noInvalidDate: true }), (date) => {
    expect(parseTime(date.toISOString())).toEqual(instant(date.getTime()));
  }),
  { runs: 2_000 },
);

property(
  "a time is read exactly in any zone, as Python, Go, PostgreSQL and systemd print it",
  fc.property(dates, fc.integer({ min: -12 * 60, max: 14 * 60 }), (date, offset) => {
    const wall = new Date(date.getTime() + offset * 60_000);
    const [day, clock = ""] = wall.toISOString().slice(0, -1).split("T");
    const short = clock.replace(/\.?0*$/, "");
    const hours = `${offset < 0 ? "-" : "+"}${pad(Math.floor(Math.abs(offset) / 60))}`;
    const minutes = pad(Math.abs(offset) % 60);
    const brief = minutes === "00" ? hours : `${hours}:${minutes}`;
    for (const text of [
      `${day}T${clock}000${hours}:${minutes}`,
      `${day} ${short} ${hours}${minutes} IST m=+0.000012345`,
      `${day} ${short}${brief}`,
      `${wall.toUTCString().slice(0, 3)} ${day} ${clock}000 ${brief.replace(":", "")}`,
    ]) {
      expect(parseTime(text), text).toEqual(instant(date.getTime()));
    }
  }),
  { runs: 1_000 },
);

property(
  "the forms of HTTP and JavaScript are read to the second",
  fc.property(dates, (date) => {
    for (const text of [date.toUTCString(), date.toString()]) {
      expect(parseTime(text), text).toEqual(instant(Date.parse(text)));
    }
  }),
);

test.each([
  "2024-03-04T13:05Z",
  " 2024-03-04t13:05:00,000000000z\r\n",
  "20240304T130500Z",
  "2024-03-04 13:05:00.000 UTC",
  "Mon 2024-03-04 14:05:00 CET",
  "2024-03-04 08:05:00 EST",
  "2024-03-04 10:05:00 -0300 -03",
  "2024-03-04 14:05:00 UTC+01:00",
  "2024-03-04 13:58:28+00:53:28",
  "2024-03-04T14:05+01:00[Europe/Paris]",
  "2024-03-04T13:05Z[UTC]",
  "2024-03-03T24:00-13:05",
  "Mon Mar  4 13:05:00 UTC 2024",
  "Mon Mar  4 01:05:00 PM UTC 2024",
  "Mon Mar  4 12:05:00 AM -13 2024",
  "Mon Mar 4 14:05:00 2024 +0100",
])("%j is 13:05 UTC", (text) => {
  expect(parseTime(text)).toEqual(instant(Date.UTC(2024, 2, 4, 13, 5)));
});

test.each([
  ["2024-03-04T13:05:00.1239Z", "2024-03-04T13:05:00.123Z"],
  ["1969-12-31T23:59:59.9999Z", "1969-12-31T23:59:59.999Z"],
  ["2016-12-31T23:59:60Z", "2016-12-31T23:59:59Z"],
])("%s is truncated to %s, and marked as inexact", (text, cut) => {
  expect(parseTime(text)).toEqual({ status: "instant", ms: Date.parse(cut), isExact: false });
});

test.each([
  ["2024-03-04", "date", "time of day"],
  ["2024-03-04 13:05:00", "local", "zone"],
  ["2024-03-04 01:05 PM", "local", "zone"],
  ["2024-03-04 13:05:00 CST", "invalid", "ambiguous"],
  ["2024-03-04 13:05:00 UTC+01", "invalid", "ambiguous"],
  ["2024-03-04 13:05:00+24:00", "invalid", "zone"],
  ["Tue 2024-03-04 13:05:00 UTC", "invalid", "weekday"],
  ["2100-02-29T00:00Z", "invalid", "date"],
  ["2024-00-10T00:00Z", "invalid", "date"],
  ["2024-13-01T00:00Z", "invalid", "date"],
  ["2024-03-04T24:01Z", "invalid", "time of day"],
  ["2024-03-04T13:05:60Z", "invalid", "time of day"],
  ["2024-03-04 13:05 PM UTC", "invalid", "time of day"],
  ["+275760-09-13T00:00:01Z", "invalid", "range"],
  ["03/04/2024 13:05 UTC", "invalid", "format"],
  ["", "invalid", "format"],
])("%j is not an instant", (text, status, problem) => {
  expect(parseTime(text)).toMatchObject({ status, problem: expect.stringContaining(problem) });
});

test("the time of a claim may also be a date, a local time or milliseconds", () => {
  expect(parseDate("2024-03-04")).toEqual(new Date("2024-03-04T00:00Z"));
  expect(parseDate("2024-03-04 13:05")).toEqual(new Date(2024, 2, 4, 13, 5));
  expect(parseDate("1709557500000")).toEqual(new Date(1_709_557_500_000));
  expect(() => parseDate("2024-02-30")).toThrow("does not exist");
});
