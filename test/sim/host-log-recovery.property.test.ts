import fc from "fast-check";
import { anyDisaster, simulateDisasters } from "../support/host-log/disasters.ts";
import { property } from "../support/property.ts";

property(
  "after losses and recoveries, no number repeats, and timestamps, epochs and lease tokens rise",
  fc.asyncProperty(
    fc.nat(),
    fc.boolean(),
    fc.noBias(fc.array(anyDisaster, { minLength: 1, maxLength: 3 })),
    simulateDisasters,
  ),
  { runs: 60 },
);
