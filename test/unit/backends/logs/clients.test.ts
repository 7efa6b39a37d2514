import { expect, test } from "vitest";
import { checkClient } from "../../../../src/backends/logs/jetstream/client.ts";
import { captureWarnings } from "../../../support/warnings.ts";

test("only an unsupported NATS client causes a warning, and none is refused", () => {
  const warnings = captureWarnings();
  const unsupported = ["3.0.0-36", "3.0.0", "3.1.0", "4.2.0"];
  for (const version of [...unsupported, "3.2.0", "3.10.1"]) {
    checkClient({ protocol: { transport: { version } } });
  }
  checkClient({});
  expect(warnings()).toEqual(
    [...unsupported, "unknown"].map((text) => [
      "TSO_UNSUPPORTED_CLIENT",
      expect.stringContaining(text),
    ]),
  );
});
