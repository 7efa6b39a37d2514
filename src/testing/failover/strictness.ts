/**
 * The project's own tests set `failsOnExit`, so that ending a simulated cluster throws if a node
 * has exited unexpectedly. It is off for users, whose tests read `faults` instead.
 */
export const strictness = { failsOnExit: false };
