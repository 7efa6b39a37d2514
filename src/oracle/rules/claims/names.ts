/** The names of claims that came together: where each is among the octets in which it came. */
import { hashOfAscii, hashOfOctets } from "../../../base/collections/hash.ts";
import { isUtf8 } from "../../../base/encoding/utf8.ts";

/** So that one octet holds the length of each, wherever they are encoded together. */
export const NAME_MAX = 0xff;

export class Names {
  readonly from: number[];
  readonly end: number[];
  /** Each is the `hashOfUtf8` of its name. */
  readonly hashes: number[];
  areAscii = true;

  /** With room for so many: a list that grows is copied several times. */
  constructor(length: number) {
    this.from = new Array(length);
    this.end = new Array(length);
    this.hashes = new Array(length);
  }

  /** Returns false where these octets are no UTF-8. */
  set(index: number, octets: DataView, from: number, end: number): boolean {
    const ofAscii = hashOfAscii(octets, from, end);
    if (ofAscii === undefined) {
      if (!isUtf8(octets, from, end)) return false;
      this.areAscii = false;
    }
    this.from[index] = from;
    this.end[index] = end;
    this.hashes[index] = ofAscii ?? hashOfOctets(octets, from, end);
    return true;
  }

  /** Adds `others`, whose octets now begin `at`. */
  append(others: Names, at: number): void {
    for (const from of others.from) this.from.push(at + from);
    for (const end of others.end) this.end.push(at + end);
    this.hashes.push(...others.hashes);
    this.areAscii &&= others.areAscii;
  }
}
