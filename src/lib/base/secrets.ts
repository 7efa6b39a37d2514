/**
 * Keeps passwords, tokens and keys out of messages, which may quote a value that was given in the
 * wrong place. A password can contain any delimiter, so a doubtful case hides too much.
 */

const HIDDEN = "***";

/** A port, unless an @ follows it within the same quotation and the same URL. */
const PORT = /\d{1,5}\b(?:(?!:\/\/)[^"'@\n])*(?:$|["'\n]|:\/\/)/.source;

/** In each pattern, the first group is kept, and the rest of the match is secret. */
const IN_MESSAGES: readonly RegExp[] = [
  /(-----BEGIN [A-Z ]*PRIVATE KEY-----)(?!\*\*\*).*?(?:-----END [A-Z ]*-----|$)/gs,
  /(\btso_)[\w-]{43}/g,
  // A parameter or a keyword, up to the next one or the end of the quotation.
  /((?:password|[?&]\w{0,20}token) ?= ?)(?!\*\*\*)(?:'(?:\\.|[^'\\])*'|.+?(?=[&; ]\w+=|["'] |["']?$))/gim,
  // SCHEME://USER:PASSWORD@, up to the last @ before the message quotes the URL again. A path
  // that was resolved has only one slash.
  new RegExp(
    String.raw`(\b[a-z][a-z\d+]{1,30}:/+[^\s:/[]*:)(?!\*\*\*|${PORT})(?:(?!\1).){1,4096}(?=@(?!\s))`,
    "gis",
  ),
  // SCHEME://TOKEN@, as in NATS. In PostgreSQL, that is a user.
  /(\b(?!postgres)[a-z]{2,30}:\/\/)[^\s:/@]+(?=@)/gi,
  // USER:PASSWORD@HOST:PORT. Without the port, it could be a key with an email address.
  /((?:^|[\s"'=,])[^\s:/"'=,@]+:)(?!\/|\*\*\*)\S{1,4096}(?=@[\w.:[\]-]{1,255}:\d)/g,
  // A field of an object.
  /(password["']?: ?(["']))(?:\\.|(?!\2).)+/gi,
];

/** How many characters before a secret identify its place in a message. */
const CONTEXT_LENGTH = 4;

/**
 * Returns `message` with `***` in place of each secret.
 * @param values The inputs that the message may quote. Their secrets are also recognised if the
 * message has only the beginning, such as the part before a comma.
 */
export function hideSecrets(message: string, values: readonly string[] = []): string {
  return IN_MESSAGES.reduce(
    (text, pattern) => text.replace(pattern, `$1${HIDDEN}`),
    values.reduce(hideQuoted, message),
  );
}

/** Returns an invalid value as a message may quote it. Shorten a value only after this. */
export function hideInValue(value: string): string {
  return hideSecrets(value, [value]);
}

/** Whether a message must not show the end of `value` alone, in which no secret can be recognised. */
export function mayHaveSecret(value: string): boolean {
  return /@|password ?=/i.test(value);
}

/** Splits a list at commas. One with a login, which no address has, stays whole for its error. */
export function splitAddresses(list: string): readonly string[] {
  return list.includes("@") ? [list] : list.split(",");
}

/**
 * Returns the message for a file with a secret that cannot be read. It omits a name that does not
 * look like a path, because that may be the secret itself.
 * @param message What to say otherwise.
 */
export function describeSecretFile(option: string, path: string, message: string): string {
  const isPath = /^(?:[a-z]:|~)?[\\/].+[\\/]|^\.\.?[\\/]|\.(?:pem|key|txt|token)$/i.test(path);
  const code = /\bENOENT\b|\bENAMETOOLONG\b/.exec(message)?.[0];
  if (isPath || code === undefined) return message;
  return `${option} must be the path of a file, but there is no such file (${code}). Its value is not shown, because it may be the secret itself`;
}

/** In a value, all that follows `password=` may be secret, and so may a colon's text up to an @. */
function hideQuoted(message: string, value: string): string {
  const keyword = /password ?=/i.exec(value);
  const keywordEnd = keyword === null ? value.length : keyword.index + keyword[0].length;
  const loginEnd = value.lastIndexOf("@", keywordEnd - 1);
  const spans = [...value.matchAll(/:(?!\/\/)/g)].map(
    ({ index }) => [index + 1, loginEnd] as const,
  );
  let text = message;
  for (const [start, end] of [...spans, [keywordEnd, value.length] as const]) {
    if (start >= end) continue;
    const itemStart = value.lastIndexOf(",", start - 1) + 1;
    const context = value.slice(Math.max(itemStart, start - CONTEXT_LENGTH), start);
    text = hideAfter(text, context, value.slice(start, end));
  }
  return text;
}

/** Hides as much of `secret` as follows each occurrence of `context`. */
function hideAfter(text: string, context: string, secret: string): string {
  // The message may have quoted the value as JSON, or for a shell.
  const spellings = [secret, JSON.stringify(secret).slice(1, -1), secret.replaceAll("'", "'\\''")];
  let hidden = "";
  let from = 0;
  for (let at = text.indexOf(context); at !== -1; at = text.indexOf(context, from)) {
    const start = at + context.length;
    const length = Math.max(...spellings.map((each) => countMatching(text, start, each)));
    hidden += text.slice(from, start) + (length > 0 ? HIDDEN : "");
    from = start + length;
  }
  return hidden + text.slice(from);
}

function countMatching(text: string, start: number, secret: string): number {
  let length = 0;
  while (length < secret.length && text[start + length] === secret[length]) length += 1;
  return length;
}
