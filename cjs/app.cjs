try {
  module.exports = require("../dist/app/index.js");
} catch (error) {
  throw require("./how-to-build.cjs").explained(error);
}
