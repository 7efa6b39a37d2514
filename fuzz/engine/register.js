/** Import this before tsx, so that the hook receives the original sources. */
import { register } from "node:module";

register("./instrument.js", import.meta.url);
