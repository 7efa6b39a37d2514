/** The token that benchmark callers send, and the access rules that accept it. */
import { createHash } from "node:crypto";

export const TOKEN = "0123456789abcdef".repeat(3);
export const ACCESS = {
  bench: {
    tokens: [`sha256:${createHash("sha256").update(TOKEN).digest("hex")}`],
    timestamps: true,
  },
};
