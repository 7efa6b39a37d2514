/**
 * What to do where `dist/` is missing: in a checkout before its first build, and in a package that
 * was installed from a git URL while install scripts were off.
 */
const { existsSync } = require("node:fs");
const { join } = require("node:path");

function howToBuild() {
  const root = join(__dirname, "..");
  const escaped = process.platform === "win32" ? root : root.replace(/["$`\\]/g, "\\$&");
  return existsSync(join(root, "tsconfig.build.json"))
    ? `tsoracle is not built. Build it: cd "${escaped}" && npm install`
    : `tsoracle was installed from its source, but not built, because install scripts are off.
Allow its script "prepare" and install it again. Or run "npm install && npm pack" in a checkout,
and install the archive that this makes.`;
}

/** @returns `error`, or a better one if a file of `dist/` is missing or Node is too old to load it */
function explained(error) {
  const replace = (message) =>
    Object.assign(new Error(message, { cause: error }), { code: error.code });
  if (error?.code === "ERR_REQUIRE_ESM" && !process.features.require_module) {
    return replace(
      `Node ${process.versions.node} cannot require() tsoracle, which is an ES module: use Node 26 or later`,
    );
  }
  if (error?.code === "MODULE_NOT_FOUND" && error.message.includes("'../dist/")) {
    return replace(howToBuild());
  }
  return error;
}

module.exports = { explained, howToBuild };
