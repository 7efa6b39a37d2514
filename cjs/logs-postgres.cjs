try {
  module.exports = require("../dist/backends/logs/postgres/index.js");
} catch (error) {
  throw require("./how-to-build.cjs").explained(error);
}
