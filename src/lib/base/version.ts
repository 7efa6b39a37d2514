/** `npm version` copies this from package.json. */
export const VERSION = "0.13.0";
