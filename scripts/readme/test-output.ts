const SCREEN_ROWS = 24;
const SCREEN_COLUMNS = 80;

/** Lists the warnings and logs in the output of a passing `npm test`, and any excess length. */
export function findNoise(output: string): string[] {
  // npm's own warnings concern the user's configuration.
  const lines = output
    .trimEnd()
    .split("\n")
    .filter((line) => !line.startsWith("npm warn "));
  const noise = lines.filter((line) => /warning|^std(out|err) \|/i.test(line));
  const rows = lines.reduce(
    (sum, line) => sum + Math.max(1, Math.ceil(line.length / SCREEN_COLUMNS)),
    0,
  );
  if (rows > SCREEN_ROWS) noise.push(`${rows} rows, but a screen has ${SCREEN_ROWS}`);
  return noise;
}
