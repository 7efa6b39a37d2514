/** An S3 server on loopback, in which each folder of a directory is a bucket. */
import { spawn } from "node:child_process";
import { freePorts } from "../../../examples/free-ports.ts";
import { waitUntil } from "../../../test/support/invoice-service.ts";

const CREDENTIALS = { accessKeyId: "billing", secretAccessKey: "only-for-tests" };

/** Starts a server that ends with this process, and returns the settings of its clients. */
export async function startS3Server(rclone: string, directory: string): Promise<object> {
  const [port] = await freePorts(1);
  const flags = [
    `--addr=127.0.0.1:${port}`,
    `--auth-key=${CREDENTIALS.accessKeyId},${CREDENTIALS.secretAccessKey}`,
    "--config=",
    "--quiet",
  ];
  const server = spawn(rclone, ["serve", "s3", directory, ...flags], { stdio: "inherit" });
  server.unref();
  process.once("exit", () => server.kill("SIGKILL"));
  const endpoint = `http://127.0.0.1:${port}`;
  await waitUntil("the S3 server", () => fetch(endpoint).then(Boolean, () => false));
  // With all of these given, the client consults no metadata service.
  return {
    endpoint,
    region: "us-east-1",
    credentials: CREDENTIALS,
    defaultsMode: "standard",
    forcePathStyle: true,
  };
}
