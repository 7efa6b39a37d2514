/**
 * Takes the abstract socket name of `lock.ts` on Bun, whose `listen` rejects a name of the full
 * length. A shorter name would be a different lock, which a server on Node would not respect.
 */
import { closeSync } from "node:fs";

const AF_UNIX = 1;
const SOCK_STREAM = 1;
const SOCK_CLOEXEC = 0x80000;

interface Ffi {
  dlopen(
    library: string,
    functions: Readonly<Record<string, { readonly args: string[]; readonly returns: string }>>,
  ): {
    readonly symbols: {
      socket(domain: number, type: number, protocol: number): number;
      bind(fd: number, address: Uint8Array, length: number): number;
    };
    close(): void;
  };
}

/** Returns a function that releases the name, or `undefined` if the name could not be taken. */
export function bindOnBun(name: string): (() => Promise<void>) | undefined {
  const libc = (process.getBuiltinModule("bun:ffi") as Ffi).dlopen("libc.so.6", {
    socket: { args: ["int", "int", "int"], returns: "int" },
    bind: { args: ["int", "ptr", "u32"], returns: "int" },
  });
  try {
    const fd = libc.symbols.socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) throw new Error("cannot create a socket for the directory lock");
    const family = new Uint8Array(Uint16Array.of(AF_UNIX).buffer);
    const address = Buffer.concat([family, Buffer.from(name)]);
    if (libc.symbols.bind(fd, address, address.length) !== 0) {
      closeSync(fd);
      return undefined;
    }
    let isHeld = true;
    return async () => {
      if (isHeld) closeSync(fd);
      isHeld = false;
    };
  } finally {
    libc.close();
  }
}
