/**
 * A minimal HTTP/1.1 client, with one kept-alive connection for each caller. The client of
 * `node:http` costs more than a server does, and would hide the difference between two servers.
 */
import { connect, type Socket } from "node:net";
import { AwaitingCaller } from "./awaiting-caller.ts";

export interface Http1Poster {
  /**
   * Resolves with the body of the response, and rejects unless it has status 200.
   * @param headers further lines of the request, each with its CRLF
   */
  post(path: string, body: string, headers?: string): Promise<string>;
  close(): Promise<void>;
}

/** Each call posts `body`, and resolves with the number of calls completed so far. */
export function http1Caller(address: string, path: string, body: string): AwaitingCaller {
  const { post, close } = http1Poster(address);
  let calls = 0n;
  return new AwaitingCaller(() => post(path, body).then(() => ++calls), close);
}

export function http1Poster(address: string): Http1Poster {
  const idle: Connection[] = [];
  return {
    post: async (path, body, headers = "") => {
      let connection = idle.pop();
      while (connection?.socket.destroyed) connection = idle.pop();
      connection ??= new Connection(address);
      const answer = await connection.send(
        `POST ${path} HTTP/1.1\r\nhost: ${address}\r\ncontent-type: application/json\r\n` +
          `${headers}content-length: ${Buffer.byteLength(body)}\r\n\r\n${body}`,
      );
      idle.push(connection);
      return answer;
    },
    close: async () => {
      for (const { socket } of idle) socket.destroy();
    },
  };
}

class Connection {
  readonly socket: Socket;
  #received = "";
  #call: { resolve(body: string): void; reject(error: Error): void } | undefined;

  constructor(address: string) {
    const { hostname: host, port } = new URL(`http://${address}`);
    this.socket = connect({ host, port: Number(port), noDelay: true });
    this.socket.on("data", (bytes: Buffer) => this.#onData(bytes));
    this.socket.on("error", (error) => this.#call?.reject(error));
    this.socket.on("close", () => this.#call?.reject(new Error(`${address} has disconnected`)));
  }

  send(request: string): Promise<string> {
    return new Promise((resolve, reject) => {
      this.#call = { resolve, reject };
      this.socket.write(request);
    });
  }

  #onData(bytes: Buffer): void {
    this.#received += bytes.toString("latin1");
    const response = this.#received;
    const headEnd = response.indexOf("\r\n\r\n");
    if (headEnd < 0) return;
    const length = Number(/^content-length: (\d+)/im.exec(response)?.[1]);
    if (response.length < headEnd + 4 + length) return;
    this.#received = "";
    const isOk = response.startsWith("HTTP/1.1 200 ") && length >= 0;
    if (isOk) this.#call?.resolve(response.slice(headEnd + 4));
    else this.#call?.reject(new Error(response));
  }
}
