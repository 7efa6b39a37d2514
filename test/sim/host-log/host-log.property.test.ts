import fc from "fast-check";
import { anyEmbedding } from "../../support/host-log/embedded-users.ts";
import { anyStep, simulateHostLog } from "../../support/host-log/simulation.ts";
import { property } from "../../support/property.ts";

const anySteps = fc.noBias(fc.array(anyStep, { minLength: 4, maxLength: 8 }));

property(
  "numbers have no gap or duplicate, timestamps increase, and every host has every entry",
  fc.asyncProperty(fc.nat(), fc.boolean(), anySteps, (seed, isConsecutive, steps) =>
    simulateHostLog(seed, isConsecutive, steps),
  ),
  { runs: 60, timeoutMs: 180_000 },
);

property(
  "embedded machines run each call once and publish every invoice, while restarts edit their code",
  fc.asyncProperty(fc.noBias(fc.nat()), fc.boolean(), anySteps, anyEmbedding, simulateHostLog),
  { runs: 16, timeoutMs: 180_000 },
);
