/** Converts the help of an option to a row of the configuration reference. */
import type { Option } from "commander";
import { hasFileKey } from "../../../src/cli/options/config.ts";

/** An option whose default commander must not apply states it at the end of its description. */
const STATED_DEFAULT = / \(default: (.+)\)$/;
/** A warning is the last sentence of a description. */
const WARNING = / Warning: (.+)$/;
/** A code span, or text that should be one: a flag, a variable, a URL or a list of addresses. */
const CODE =
  /`[^`]+`|--[a-z][a-z-]*|\bTSORACLE_\w+|\bPG\*|(?:\w+:\/\/\w+@|\d=)?HOST:PORT[\w:,=/]*/g;

export function formatRow(option: Option): string {
  const cells = [`\`${option.flags}\``, formatDefault(option), formatMeaning(option)];
  return `| ${cells.join(" | ")} |`.replaceAll("|  |", "| |");
}

function formatDefault({ description, defaultValue, defaultValueDescription }: Option): string {
  const value: unknown = defaultValueDescription ?? defaultValue;
  if (value !== undefined) return `\`${value}\``;
  const [, stated = ""] = STATED_DEFAULT.exec(description) ?? [];
  return /^\d/.test(stated) ? `\`${stated}\`` : markCode(stated);
}

function formatMeaning(option: Option): string {
  const description = markCode(option.description.replace(STATED_DEFAULT, ""));
  const [, warning] = WARNING.exec(description) ?? [];
  const choices = option.argChoices?.map((choice) => `\`${choice}\``).join(" or ");
  const sentences = [
    toSentence(description.replace(WARNING, "")),
    choices === undefined ? undefined : `It is ${choices}.`,
    warning === undefined ? undefined : `**${toSentence(warning)}**`,
    describeSources(option),
  ];
  return sentences.filter((sentence) => sentence !== undefined).join(" ");
}

/** Returns `undefined` for an option that has both a variable and a file key. */
function describeSources(option: Option): string | undefined {
  if (option.envVar === undefined) {
    return hasFileKey(option) ? "It has no variable." : "It is only a flag.";
  }
  return hasFileKey(option) ? undefined : "It has no file key.";
}

function markCode(text: string): string {
  return text.replace(CODE, (code) => (code.startsWith("`") ? code : `\`${code}\``));
}

function toSentence(text: string): string {
  const capitalised = text.replace(/^(?!etcd|gRPC)[a-z]/, (letter) => letter.toUpperCase());
  return capitalised.endsWith(".") ? capitalised : `${capitalised}.`;
}
