import type { Field } from "./field.ts";

/**
 * The static table of RFC 7541, appendix A, from index 1. Entries are separated by `|`. A name with
 * values stands for several entries, one per value.
 */
const ENTRIES = `:authority|:method=GET,POST|:path=/,/index.html|:scheme=http,https|:status=200,204,206,304,400,404,500|accept-charset
accept-encoding=gzip, deflate|accept-language|accept-ranges|accept|access-control-allow-origin|age|allow|authorization|cache-control
content-disposition|content-encoding|content-language|content-length|content-location|content-range|content-type|cookie|date|etag|expect|expires
from|host|if-match|if-modified-since|if-none-match|if-range|if-unmodified-since|last-modified|link|location|max-forwards|proxy-authenticate
proxy-authorization|range|referer|refresh|retry-after|server|set-cookie|strict-transport-security|transfer-encoding|user-agent|vary|via
www-authenticate`;

/** The entry with index 1 is the first element. */
export const STATIC_TABLE: readonly Field[] = ENTRIES.split(/[|\n]/).flatMap((entry): Field[] => {
  const [name = "", values = ""] = entry.split("=");
  return values.split(/,(?! )/).map((value) => [name, value]);
});
