/** What the environment of a pod holds beside the options. */
import { afterAll, expect, test } from "vitest";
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

test("another variable that is not known is reported once, with the nearest name", async () => {
  const env = { TSORACLE_LISTN: "127.0.0.1:1" };
  const warning =
    "warning: unknown environment variable TSORACLE_LISTN (did you mean TSORACLE_LISTEN?)\n";
  expect(await processes.run(["decode", "1"], { env })).toMatchObject({ code: 0, stderr: warning });
  const server = await processes.serve(processes.directory(), [], { env });
  const { code, stderr } = await server.stop();
  expect(code).toBe(0);
  expect(stderr.startsWith(warning)).toBe(true);
  expect(stderr.lastIndexOf("TSORACLE_LISTN")).toBe(stderr.indexOf("TSORACLE_LISTN"));
});

test("an option that has got the value of a service is refused with the likely cause", async () => {
  const env = { TSORACLE_LISTEN: "tcp://10.96.7.1:50551" };
  const ended = await processes.run([], { env, cwd: processes.directory() });
  expect(ended).toMatchObject({ code: 2, stdout: "" });
  expect(ended.stderr).toContain('"tcp://10.96.7.1:50551" is not HOST:PORT');
  expect(ended.stderr).toMatch(/Kubernetes.*TSORACLE_LISTEN/);
});
