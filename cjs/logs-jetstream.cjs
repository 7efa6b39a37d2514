try {
  module.exports = require("../dist/backends/logs/jetstream/index.js");
} catch (error) {
  throw require("./how-to-build.cjs").explained(error);
}
