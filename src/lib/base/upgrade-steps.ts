/** Points a refusal of something that the previous release accepted to its step in the manual. */

export const UPGRADE_PAGE = "docs/operations/upgrade-notes.md";

/** The anchors on that page. */
export const UPGRADE_STEPS = [
  "ports",
  "leases",
  "files-and-secrets",
  "options-and-keys",
  "definitions-and-commands",
  "hand-written-machines",
  "restores-and-lists",
  "outside-systems",
  "tests",
  "first-starts",
  "removed-names",
  "step-1-prepare",
  "step-2-change-with-the-upgrade",
  "step-3-restart",
  "step-4-after-the-upgrade",
  "from-earlier-releases",
  "logs-of-inputs",
] as const;

export type UpgradeStep = (typeof UPGRADE_STEPS)[number];

/** Returns the end of a message, with its leading space. The message itself gives the remedy. */
export function nameStep(step: UpgradeStep): string {
  return ` (upgrade step: ${UPGRADE_PAGE}#${step})`;
}
