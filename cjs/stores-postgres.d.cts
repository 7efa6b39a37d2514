// @ts-ignore: TypeScript before 5.8 does not know that Node can require ES modules
export * from "../dist/backends/stores/postgres/index.js";
