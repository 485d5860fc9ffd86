// Searches bytes for many strings in one pass, by the Aho-Corasick algorithm. One search for each would take quadratic time.

const ROOT = 0;

/** The first pattern whose UTF-8 encoding does not occur in the bytes. */
export function findMissingPattern(bytes: Uint8Array, patterns: readonly string[]): string | undefined {
  const encoded = Buffer.from(patterns.join(''));
  const trie = new PrefixTrie(encoded.length + 1);
  let end = 0;
  const cursors = patterns.map((pattern) => {
    const offset = end;
    end += Buffer.byteLength(pattern);
    return { offset, end, node: ROOT };
  });
  let open = cursors;
  while (open.length > 0) {
    open = open.filter((cursor) => cursor.offset < cursor.end);
    for (const cursor of open) {
      cursor.node = trie.extend(cursor.node, encoded[cursor.offset] as number);
      cursor.offset += 1;
    }
  }
  const isFound = trie.search(bytes);
  return patterns[cursors.findIndex(({ node }) => isFound[node] === 0)];
}

/** Each node is a prefix of a pattern. Nodes are indexes into typed arrays, because a payload can need millions. */
class PrefixTrie {
  readonly #lastByte: Uint8Array;
  readonly #firstChild: Uint32Array;
  readonly #nextSibling: Uint32Array;
  /** The longest proper suffix that is also a node. */
  readonly #suffix: Uint32Array;
  #size = 1;

  constructor(capacity: number) {
    this.#lastByte = new Uint8Array(capacity);
    this.#firstChild = new Uint32Array(capacity);
    this.#nextSibling = new Uint32Array(capacity);
    this.#suffix = new Uint32Array(capacity);
  }

  /** Returns the node that is one byte longer. All shorter prefixes of all patterns must have been added. */
  extend(parent: number, byte: number): number {
    const known = this.#findChild(parent, byte);
    if (known !== ROOT) return known;
    const node = this.#size++;
    this.#suffix[node] = parent === ROOT ? ROOT : this.#advance(this.#suffix[parent] as number, byte);
    this.#lastByte[node] = byte;
    this.#nextSibling[node] = this.#firstChild[parent] as number;
    this.#firstChild[parent] = node;
    return node;
  }

  /** Returns 1 for each node that occurs in the bytes, and 0 for the others. */
  search(bytes: Uint8Array): Uint8Array {
    const isFound = new Uint8Array(this.#size);
    let longest = ROOT;
    for (const byte of bytes) {
      longest = this.#advance(longest, byte);
      for (let node = longest; isFound[node] === 0; node = this.#suffix[node] as number) isFound[node] = 1;
    }
    return isFound;
  }

  #advance(from: number, byte: number): number {
    for (let node = from; ; node = this.#suffix[node] as number) {
      const child = this.#findChild(node, byte);
      if (child !== ROOT || node === ROOT) return child;
    }
  }

  /** Returns the root if there is none. */
  #findChild(parent: number, byte: number): number {
    let child = this.#firstChild[parent] as number;
    while (child !== ROOT && this.#lastByte[child] !== byte) child = this.#nextSibling[child] as number;
    return child;
  }
}
