/** A server whose certificate and password for etcd are replaced while it runs. */
import { execFile } from "node:child_process";
import { copyFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { OracleClient } from "../../../../../src/client/index.ts";
import { toUtf16 } from "../../../../support/encodings.ts";
import { EtcdCluster } from "../../../../support/etcd/etcd-cluster.ts";
import { reservePorts } from "../../../../support/processes/ports.ts";
import { Processes } from "../../../../support/processes/server-process.ts";
import { locatePem, readPem } from "../../../../support/tls-fixtures.ts";
import { isMissing } from "../../../../support/tools.ts";

const processes = new Processes();
afterAll(() => processes.end());

test.skipIf(isMissing("etcd", "etcdctl"))(
  "a server logs in alongside its certificate, and reloads both on SIGHUP",
  async () => {
    const flags = [
      ...["--cert-file", locatePem("server.pem"), "--key-file", locatePem("server.key")],
      ...["--client-cert-auth", "--trusted-ca-file", locatePem("authority.pem")],
      ...["--bcrypt-cost", "4"],
    ];
    const etcd = await EtcdCluster.start({ members: 1, flags, isSecure: true });
    onTestFinished(() => etcd.close());
    const [endpoint = ""] = etcd.endpoints;
    const etcdctl = (line: string): Promise<unknown> =>
      promisify(execFile)("etcdctl", [
        ...["--endpoints", `https://${endpoint}`, "--cacert", locatePem("authority.pem")],
        ...["--cert", locatePem("client.pem"), "--key", locatePem("client.key")],
        ...["--dial-timeout", "60s", "--command-timeout", "60s", ...line.split(" ")],
      ]);
    await etcdctl("user add root:root");
    await etcdctl("user add oracle:first");
    await etcdctl("user grant-role root root");
    await etcdctl("user grant-role oracle root");
    await etcdctl("auth enable");

    const directory = processes.directory();
    const file = (name: string): string => join(directory, name);
    const install = (name: string): void => {
      writeFileSync(file("cert"), toUtf16(readPem(`${name}.pem`)));
      copyFileSync(locatePem(`${name}.key`), file("key"));
    };
    install("nodes/expired");
    writeFileSync(file("password"), "first\n");
    const address = `127.0.0.1:${(await reservePorts(1))[0]}`;
    const server = processes.start([
      ...["serve", "etcd", "--init", "--listen", address, "--etcd-endpoints", endpoint],
      ...["--etcd-ca", locatePem("authority.pem"), "--etcd-cert", file("cert")],
      ...["--etcd-key", file("key"), "--etcd-user", "oracle"],
      ...["--etcd-password-file", file("password")],
    ]);
    expect(await server.logged("certificate-expires")).toMatchObject({ path: file("cert") });

    writeFileSync(file("cert"), "not a certificate");
    server.signal("SIGHUP");
    await server.logged("etcd-tls-renewal-failed");
    install("client"); // its common name is not an etcd user
    server.signal("SIGHUP");
    await server.leading();
    const client = OracleClient.connect([address]);
    onTestFinished(() => client.close());
    const options = { deadlineMs: 60_000 };
    expect(await client.getSeq("invoices", 1, options)).toMatchObject({ start: 0n });

    writeFileSync(file("password"), "second\n");
    server.signal("SIGHUP");
    await server.logged("etcd-password-renewed");
    await etcdctl("--user root:root user delete oracle"); // this revokes the token
    await etcdctl("--user root:root user add oracle:second");
    await etcdctl("--user root:root user grant-role oracle root");
    expect(await client.getSeq("invoices", 1, options)).toMatchObject({ start: 1n });
    const { code, stderr } = await server.stop();
    expect(code).toBe(0);
    expect(stderr).not.toMatch(/"(first|second)"/);
  },
);
