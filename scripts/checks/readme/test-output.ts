/** Lists the warnings and logs in the output of a passing test run. */
export function findNoise(output: string): string[] {
  // npm's own warnings concern the user's configuration.
  return output
    .split("\n")
    .filter((line) => !line.startsWith("npm warn ") && /warning|^std(out|err) \|/i.test(line));
}
