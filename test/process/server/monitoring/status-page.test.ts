/** The status page in a real browser, before a real cluster under load. */

import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { fileDriver } from "../../../../src/oracle/drivers/file.ts";
import { STATUS_PAGE } from "../../../../src/server/monitoring/page/page.ts";
import { MonitoringPort } from "../../../../src/server/monitoring/port.ts";
import { StatusWatch } from "../../../../src/server/monitoring/status-watch.ts";
import type { ServerReadings } from "../../../../src/server/rpc/readings.ts";
import { OracleServer } from "../../../../src/server/server.ts";
import { type Browser, type BrowserPage, launchChromium } from "../../../support/chromium.ts";
import { Processes } from "../../../support/processes/server-process.ts";
import {
  followerReadings,
  logStatus,
  peerStatus,
  serverReadings,
} from "../../../support/readings.ts";
import { nightlyOnly } from "../../../support/seeds.ts";
import { StatusCluster } from "../../../support/status-cluster.ts";
import { isMissing } from "../../../support/tools.ts";
import { until } from "../../../support/until.ts";

const processes = new Processes(); // for directories that go in the end
const PHONE = 360;
let browser: Browser;
let page: BrowserPage;
/** Errors, console messages and requests to others than the page's own port: there must be none. */
let complaints: string[] = [];
/** The console reports each failed request, too, while a node does not answer. */
let mayFail = false;

describe.skipIf(isMissing("chromium"))("the status page", () => {
  let cluster: StatusCluster;
  /** On a busy machine the cluster may elect another leader at any time. */
  const leading = (): Promise<number> => until("a node leads", () => cluster.leader);
  const leader = async (): Promise<string> => cluster.page(await leading());
  const follower = async (): Promise<string> => {
    const other = await leading();
    return cluster.page([1, 2, 3].find((id) => id !== other && cluster.page(id) !== "") ?? 0);
  };

  beforeAll(async () => {
    browser = await launchChromium();
    cluster = await StatusCluster.start(join(processes.directory(), "cluster"));
    cluster.call(5);
    // the first rates need two readings of the counters
    await until("there are rates", async () => (await statusAt(await leader()))["rates"]);
  });
  afterAll(async () => {
    await browser.close();
    await cluster.close();
    await processes.end();
  });
  beforeEach(() => {
    complaints = [];
    mayFail = false;
  });
  afterEach(async () => {
    await page.close();
    expect(complaints).toEqual([]);
  });

  test.each([
    [PHONE, "light"],
    ...nightlyOnly([PHONE, "dark"], [1_280, "light"]),
    [1_280, "dark"],
  ] as const)("fits a screen of %i pixels, and can be read in %s", async (width, scheme) => {
    for (const [at, url] of [await leader(), await follower()].entries()) {
      await open(url, width, scheme);
      expect(await tooWide()).toEqual([]);
      expect(await faintTexts()).toEqual([]);
      const brightness = await page.evaluate<number>(
        "Number(/\\d+/.exec(getComputedStyle(document.body).backgroundColor)[0])",
      );
      expect(brightness > 128).toBe(scheme === "light");
      if (at === 0) await page.close();
    }
  });

  test("names its parts for screen readers, and its links for the keyboard", async () => {
    await open(await leader());
    const seen = await page.locator("body").ariaSnapshot();
    for (const part of [
      /^- banner:/m,
      /^- main:/m,
      /heading "Node \d leads, 3 of 3 in sync\." \[level=1\]/,
      /region "Right now":/,
      /term: Timestamps/,
      /table "Nodes":/,
      /columnheader "State"/,
      /rowheader "Node 1 .*127\.0\.0\.1:\d+"/,
      /cell "✓? ?in sync [\d.,]+ behind"/,
      /No leader change since \d\d:\d\d:\d\d\.|\d+ leader changes?:/,
      /^- contentinfo:/m,
    ]) {
      expect(seen).toMatch(part);
    }
    const focused: string[] = [];
    for (let times = 0; times < 2; times++) {
      await page.keyboard.press("Tab");
      focused.push(await page.evaluate("document.activeElement.textContent"));
    }
    expect(focused).toEqual(["Metrics for Prometheus", "This page as JSON"]);
  });

  test("shows rates on the leader, and on a follower where the leader is", async () => {
    await open(await leader());
    expect(await textOf("figures")).toMatch(/Timestamps\s*[1-9][\d,.]* \/s/);
    await page.close();
    await open(await follower());
    const self = "document.getElementById('name').textContent.slice(5)";
    expect(await textOf("summary")).toBe(
      `Node ${cluster.leader} leads, according to node ${await page.evaluate<string>(self)}.`,
    );
    expect(await textOf("about")).toMatch(/Clients reach it at 127\.0\.0\.1:\d+\./);
  });

  test("announces changes of state to screen readers, but not every changing number", async () => {
    await open(await leader());
    await page.evaluate(
      "{ globalThis.said = 0; new MutationObserver(() => said++).observe(document.getElementById('said'), { childList: true, subtree: true, characterData: true }); }",
    );
    const updated = new Set<string>();
    await expect.poll(async () => updated.add(await textOf("updated")).size).toBeGreaterThan(3);
    expect(await page.evaluate("said")).toBe(0);
  });

  test("says since when a node does not answer, and recovers by itself", async () => {
    let port = await openPort(serverReadings());
    await open(port.url);
    expect(await textOf("summary")).toBe("This server is serving clients.");
    mayFail = true;
    await port.close();
    await expect.poll(() => textOf("summary")).toBe("This node is not responding.");
    expect(await textOf("about")).toMatch(
      /no response since \d\d:\d\d:\d\d, for \d+ s\. The data below/,
    );
    expect(await textOf("said")).toMatch(/^This node has not responded since \d\d:\d\d:\d\d\.$/);
    port = await openPort(serverReadings(), Number(new URL(port.url).port));
    await expect.poll(() => textOf("summary")).toBe("This server is serving clients.");
    await port.close();
  });

  test("shows what a server sends as text, whatever it is", async () => {
    const evil = "<img src=x onerror=alert(1)><script>alert(2)</script>";
    const { members } = logStatus();
    const port = await openPort({
      ...followerReadings({
        problems: [`it reports ${evil}`],
        members: members.map((member) => ({ ...member, endpoint: evil })),
      }),
      version: evil,
    });
    await open(port.url, PHONE);
    expect(await textOf("warnings")).toContain(`It reports ${evil}`);
    expect(await textOf("members")).toContain(evil);
    expect(await page.evaluate("document.querySelectorAll('img, script').length")).toBe(1);
    expect(await tooWide()).toEqual([]);
    await port.close();
  });

  test("shows the members of etcd, where it keeps the state", async () => {
    const member = {
      endpoint: "etcd-1.oracle.svc.cluster.local:2379",
      problem: undefined,
      version: "3.6.9",
      leads: true,
      sizeBytes: 2 ** 30,
      usedBytes: 2 ** 20,
      quotaBytes: 2 ** 31,
      isQuotaAssumed: false,
      alarms: [],
    };
    const problem = "connect ECONNREFUSED etcd-2.oracle.svc.cluster.local:2379";
    const members = [member, { ...member, leads: false, problem }];
    const port = await openPort(
      serverReadings({ store: { kind: "etcd", askedAtMs: 1, members, warnings: [] } }),
    );
    for (const width of [PHONE, 1_280]) {
      await open(port.url, width);
      expect(await textOf("store-title")).toBe("Members of etcd");
      expect(await textOf("store-members")).toContain("1,024 of 2,048 MiB, release 3.6.9");
      expect(await textOf("store-members")).toContain(problem);
      expect(await tooWide()).toEqual([]);
      if (width === PHONE) await page.close();
    }
    await port.close();
  });

  test("says what to do where there is no leader", async () => {
    const peers = [peerStatus(1, { connected: false }), peerStatus(3, { connected: false })];
    const port = await openPort(followerReadings({ peers }));
    await open(port.url, PHONE);
    const problem = "No leader: 1 of 3 voters can be reached, but 2 are needed.";
    expect(await textOf("summary")).toBe(problem);
    expect(await textOf("about")).toMatch(/^Start the nodes that are down/);
    expect(await textOf("warnings")).not.toContain(problem);
    expect(await textOf("said")).toContain(problem);
    await port.close();
  });

  test("shows a single server as starting, and then without peers", async () => {
    const port = await MonitoringPort.listen({ listen: "127.0.0.1:0" });
    mayFail = true;
    await open(`http://${port.address}/`, PHONE);
    expect(await textOf("summary")).toBe("This node is starting.");
    const driver = await fileDriver({
      directory: join(processes.directory(), "file"),
      create: true,
    });
    const server = await OracleServer.start({ driver });
    port.watch(server);
    await expect.poll(() => textOf("summary")).toBe("This server is serving clients.");
    expect(await page.evaluate("document.getElementById('nodes').hidden")).toBe(true);
    port.close();
    await server.close();
    await driver.close();
  });

  test("shows a change of leader, and the node that is gone", async () => {
    const before = await leading();
    await open(await follower());
    await cluster.stop(before);
    await expect
      .poll(() => textOf("changes"))
      .toMatch(new RegExp(`^\\d\\d:\\d\\d:\\d\\d node \\d took over from node ${before}`));
    await expect.poll(() => textOf("warnings")).toMatch(`cannot reach node ${before}`);
    await expect.poll(() => textOf("members")).toContain("not connected");
    await cluster.start(before);
    await expect.poll(() => textOf("members")).not.toContain("not connected");
  });
});

/**
 * A status page of whatever a server may read of itself.
 * @param port of an earlier one, to take its place
 */
async function openPort(
  readings: ServerReadings,
  port = 0,
): Promise<{ readonly url: string; close(): Promise<void> }> {
  const server = { readings: () => readings, states: async function* () {} };
  const watch = new StatusWatch({ server });
  const http = createServer(({ url }, response) => {
    if (url === "/") response.writeHead(200, STATUS_PAGE.headers).end(STATUS_PAGE.html);
    else response.end(JSON.stringify(watch.status()));
  });
  await new Promise<void>((resolve) => http.listen(port, "127.0.0.1", resolve));
  return {
    url: `http://127.0.0.1:${(http.address() as AddressInfo).port}/`,
    close: async () => {
      watch.close();
      http.closeAllConnections();
      await new Promise((resolve) => http.close(resolve));
    },
  };
}

async function statusAt(url: string): Promise<Record<string, unknown>> {
  const response = await fetch(`${url}status.json`);
  return (await response.json()) as Record<string, unknown>;
}

/** Returns once the page has an answer. */
async function open(url: string, width = 1_280, colorScheme: "light" | "dark" = "light") {
  page = await browser.newPage({ viewport: { width, height: 800 }, colorScheme });
  page.on("console", (message) => {
    if (!mayFail) complaints.push(message.text());
  });
  page.on("pageerror", (error) => complaints.push(String(error)));
  page.on("request", (request) => {
    if (!request.url().startsWith(url) && !request.url().startsWith("data:")) {
      complaints.push(request.url());
    }
  });
  await page.goto(url);
  await expect.poll(() => textOf("summary")).not.toMatch(/^Loading status/);
}

function textOf(id: string): Promise<string> {
  return page.evaluate(`document.getElementById("${id}").innerText`);
}

/** What reaches beyond the screen. */
function tooWide(): Promise<readonly string[]> {
  return page.evaluate(`[...document.querySelectorAll("body *")]
    .filter((element) => element.getBoundingClientRect().right > innerWidth + 0.5)
    .map((element) => element.outerHTML.slice(0, 200))`);
}

/** Texts with a contrast below 4.5:1 to the page, which lies behind all of them. */
function faintTexts(): Promise<readonly string[]> {
  return page.evaluate(`{
    const channels = (colour) => colour.match(/[\\d.]+/g).map(Number);
    const light = (colour) => channels(colour).slice(0, 3)
      .map((value) => value / 255)
      .map((value) => value <= 0.04045 ? value / 12.92 : ((value + 0.055) / 1.055) ** 2.4)
      .reduce((sum, value, index) => sum + value * [0.2126, 0.7152, 0.0722][index], 0);
    const paper = light(getComputedStyle(document.body).backgroundColor);
    [...document.querySelectorAll("body *")]
      .filter((element) => element.innerText && [...element.childNodes].some((node) => node.nodeType === 3 && node.data.trim()))
      .filter((element) => {
        const ink = light(getComputedStyle(element).color);
        return (Math.max(ink, paper) + 0.05) / (Math.min(ink, paper) + 0.05) < 4.5;
      })
      .map((element) => element.outerHTML.slice(0, 200));
  }`);
}
