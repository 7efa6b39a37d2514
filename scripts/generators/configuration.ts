/** Writes `docs/reference/configuration.md` from the options of the `serve` commands. */
import { writeFileSync } from "node:fs";
import { createConfigurationPage } from "./configuration/page.ts";

writeFileSync(
  new URL("../../docs/reference/configuration.md", import.meta.url),
  await createConfigurationPage(),
);
