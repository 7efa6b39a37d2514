/**
 * Takes the manual's screenshot of the status page, which shows three nodes under load after one of
 * them was restarted. This takes a few minutes.
 *
 *     npx tsx scripts/generators/screenshot.ts [FILE]
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type { Status } from "../../src/server/monitoring/status.ts";
import { launchChromium } from "../../test/support/chromium.ts";
import { StatusCluster } from "../../test/support/status-cluster.ts";

const [file = "docs/images/status-page.png"] = process.argv.slice(2);
const LOAD_MS = 60_000;
/** Long enough for warnings about the last minute to clear. */
const PATIENCE_MS = 240_000;

const directory = mkdtempSync(join(tmpdir(), "status-page-"));
const cluster = await StatusCluster.start(directory);
const browser = await launchChromium();
try {
  cluster.call(30);
  await delay(LOAD_MS);
  const stopped = cluster.leader ?? 1;
  await cluster.stop(stopped);
  await delay(5_000);
  await cluster.start(stopped);
  await delay(LOAD_MS);

  const url = (): string => cluster.page(cluster.leader ?? 1);
  const endsAt = performance.now() + PATIENCE_MS;
  for (;;) {
    const { health, warnings } = (await (await fetch(`${url()}status.json`)).json()) as Status;
    // A note, such as one about a stalled event loop, leaves the health ok but appears on the page.
    if (health === "ok" && warnings.length === 0) break;
    if (performance.now() > endsAt) {
      console.error(`the cluster is ${health}:`, warnings);
      process.exitCode = 1;
      break;
    }
    await delay(1_000);
  }
  const page = await browser.newPage({
    viewport: { width: 960, height: 800 },
    colorScheme: "light",
  });
  await page.goto(url());
  await delay(1_000);
  writeFileSync(file, await page.screenshot({ fullPage: true }));
  console.log(`${file} shows ${await page.textContent("#summary")}`);
} finally {
  await browser.close();
  await cluster.close();
  rmSync(directory, { recursive: true, maxRetries: 10 });
}
