/** Starts the node together with a Next.js server, instead of at its first request. */
export async function register() {
  if (process.env.NEXT_RUNTIME === "nodejs") {
    const { exitWithError, getNode } = await import("./ledger.ts");
    await getNode().catch(exitWithError); // Otherwise, Next.js keeps running and answers 500.
  }
}
