try {
  module.exports = require("../dist/backends/stores/postgres/index.js");
} catch (error) {
  throw require("./how-to-build.cjs").explained(error);
}
