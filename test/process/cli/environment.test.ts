/** What the environment of a pod holds beside the options. */
import { readdirSync } from "node:fs";
import { afterAll, expect, test } from "vitest";
import { expectUsageError } from "../../support/in-process.ts";
import { Processes } from "../../support/processes/server-process.ts";

const processes = new Processes();
afterAll(() => processes.end());

test("services called tsoracle-client, tsoracle-0 and tsoracle-peer stop neither server nor commands", async () => {
  const env = {
    TSORACLE_CLIENT_SERVICE_HOST: "10.96.7.1",
    TSORACLE_CLIENT_SERVICE_PORT_GRPC: "50551",
    TSORACLE_0_PORT_50551_TCP_ADDR: "10.96.7.3",
    TSORACLE_PEER_PORT: "tcp://10.96.7.2:50552",
  };
  const server = await processes.serve(processes.directory(), [], { env });
  const ts = await processes.run(["ts", "--endpoints", server.address], { env });
  expect(ts).toMatchObject({ code: 0, stderr: "" });
  expect((await server.stop()).stderr).toMatch(/^\{/);
});

test("an unknown variable makes other commands and the help warn once, with the nearest name", async () => {
  const env = { TSORACLE_LISTN: "127.0.0.1:1" };
  const stderr =
    "warning: unknown environment variable TSORACLE_LISTN (did you mean TSORACLE_LISTEN?)\n";
  expect(await processes.run(["decode", "1"], { env })).toMatchObject({ code: 0, stderr });
  expect(await processes.run(["serve", "file", "--help"], { env })).toMatchObject({
    code: 0,
    stderr,
  });
});

test.each([
  [[]],
  [["--listen", "127.0.0.1:0"]],
  [["serve", "file", "--init", "--state-dir", "data", "--listen", "127.0.0.1:0"]],
  [["serve", "paxos", "--init", "--data-dir", "data", "--app", "app.mjs"]],
  [["cluster"]],
])("an unknown variable stops %j before it creates anything", async (args) => {
  const cwd = processes.directory();
  const env = { TSORACLE_ACCESS_FILE: "/secret/access.json", TSORACLE_TLS_CRT: "" };
  const error = expectUsageError(await processes.run(args, { env, cwd }), [
    "TSORACLE_ACCESS_FILE (did you mean TSORACLE_ACCESS?)",
    "TSORACLE_TLS_CRT (did you mean TSORACLE_TLS_CERT?)",
  ]);
  expect(error).not.toContain("secret");
  expect(readdirSync(cwd)).toEqual([]);
});

test("the variables of other commands do not stop a server", async () => {
  const env = {
    TSORACLE_ENDPOINTS: "127.0.0.1:1",
    TSORACLE_TOKEN: "t",
    TSORACLE_DATA_DIR: "other",
  };
  const server = await processes.serve(processes.directory(), [], { env });
  expect(await server.stop()).toMatchObject({ code: 0, stderr: expect.stringMatching(/^\{/) });
});

test("an option that has got the value of a service is refused with the likely cause", async () => {
  const env = { TSORACLE_LISTEN: "tcp://10.96.7.1:50551" };
  const ended = await processes.run([], { env, cwd: processes.directory() });
  expect(ended).toMatchObject({ code: 2, stdout: "" });
  expect(ended.stderr).toContain('"tcp://10.96.7.1:50551" is not HOST:PORT');
  expect(ended.stderr).toMatch(/Kubernetes.*TSORACLE_LISTEN/);
});
