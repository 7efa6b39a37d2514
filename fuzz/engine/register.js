/** Import this before tsx, so that the hook receives the original sources. */
import { registerHooks } from "node:module";
import { load } from "./instrument.js";

registerHooks({ load });
