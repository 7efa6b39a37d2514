// Loaded into the command and its children by NODE_OPTIONS: their time of day is CLOCK_DAYS ahead,
// and jumps three days further at each SIGUSR2, as after a machine has slept.
const DAY_MS = 86_400_000;
const { now } = Date;
let aheadMs = Number(process.env.CLOCK_DAYS ?? 0) * DAY_MS;
Date.now = () => now() + aheadMs;
process.on("SIGUSR2", () => {
  aheadMs += 3 * DAY_MS;
});
