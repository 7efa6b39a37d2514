/**
 * The first import of every entry point. npm only warns about `engines`, and an older Node would
 * otherwise fail much later, with an error that does not name the cause.
 */
const { node, bun, deno } = process.versions;
// Bun and Deno report the version of Node that they imitate.
if (Number.parseInt(node, 10) < 26 && bun === undefined && deno === undefined) {
  throw new Error(`tsoracle needs Node 26 or later, but this is Node ${node}: upgrade Node`);
}
