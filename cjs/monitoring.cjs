try {
  module.exports = require("../dist/server/monitoring/index.js");
} catch (error) {
  throw require("./how-to-build.cjs").explained(error);
}
