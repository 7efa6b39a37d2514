/**
 * Saves the newest snapshot of the storage in settings.mts as the file `newest.snapshot`.
 *
 *     node save-snapshot.mts
 */
import { writeFile } from "node:fs/promises";
import { backend } from "./settings.mts";

const snapshot = await backend.loadSnapshot();
if (snapshot === undefined) throw new Error("this storage has no snapshot");
await writeFile("newest.snapshot", snapshot, { flag: "wx", mode: 0o660 });
await backend.close();
