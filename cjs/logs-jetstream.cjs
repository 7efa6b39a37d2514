try {
  module.exports = require("../dist/logs/jetstream/index.js");
} catch (error) {
  throw require("./how-to-build.cjs").explained(error);
}
