import fc from "fast-check";
import { anyStep, simulateHostLog } from "../support/host-log/simulation.ts";
import { property } from "../support/property.ts";

property(
  "numbers have no gap or duplicate, timestamps increase, and every host has every entry",
  fc.asyncProperty(
    fc.nat(),
    fc.boolean(),
    fc.noBias(fc.array(anyStep, { minLength: 4, maxLength: 8 })),
    simulateHostLog,
  ),
  { runs: 60, timeoutMs: 180_000 },
);
