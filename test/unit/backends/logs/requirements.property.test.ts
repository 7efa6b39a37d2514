import * as fc from "fast-check";
import { expect, test } from "vitest";
import { checkRequirements } from "../../../../src/backends/logs/requirements.ts";
import { property } from "../../../support/property.ts";

const SITUATIONS = {
  met: { isMet: true, isAccepted: false, isRefused: false },
  needlesslyAccepted: { isMet: true, isAccepted: true, isRefused: false },
  accepted: { isMet: false, isAccepted: true, isRefused: false },
  overlooked: { isMet: false, isAccepted: false, isRefused: true },
};

property(
  "a log is refused for exactly those unsafe settings that the user has not accepted",
  fc.property(fc.array(fc.constantFrom(...Object.values(SITUATIONS))), (situations) => {
    const all = situations.map((situation, at) => ({
      ...situation,
      setting: `<${at}>`,
      value: "off",
      expected: "on",
    }));
    const accepted = all.filter(({ isAccepted }) => isAccepted).map(({ setting }) => setting);
    let message = "";
    try {
      checkRequirements("the log", all, accepted);
    } catch (error) {
      message = String(error);
    }
    expect(message !== "").toBe(all.some(({ isRefused }) => isRefused));
    for (const { setting, isRefused } of all) expect(message.includes(setting)).toBe(isRefused);
  }),
);

test.for([{ names: ["fsnyc"] }, { names: ["partitions"] }, { names: "fsync" }])(
  "acceptSettings $names is refused, and the error lists the valid names",
  ({ names }) => {
    const requirements = [
      { setting: "fsync", value: "on", isMet: true, expected: "on" },
      { setting: "partitions", value: 2, isMet: false, expected: "1", isEssential: true },
    ];
    expect(() => checkRequirements("the log", requirements, names as string[])).toThrow(
      /^TSO_INVALID_OPTION: acceptSettings .*: fsync$/,
    );
  },
);
