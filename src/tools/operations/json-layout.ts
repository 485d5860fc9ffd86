// Indents JSON as `JSON.stringify` does. It works on the bytes, so that large integers keep their digits and a
// large text needs no object for each token.
const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COMMA = 0x2c;
const COLON = 0x3a;
const OPEN_BRACKET = 0x5b;
const CLOSE_BRACKET = 0x5d;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;
const NEWLINE = 0x0a;
/** Outside a string, every byte up to this one is white space. */
const SPACE = 0x20;

const SPACES_PER_LEVEL = 2;
const INPUT_BYTES_PER_CHUNK = 16_384;

interface Position {
  at: number;
  depth: number;
  isInString: boolean;
  isEscaped: boolean;
  /** The last byte outside a string, or the opening quote of one, apart from white space. */
  previous: number;
  readonly maxLevels: number;
}

const START: Readonly<Position> = {
  at: 0,
  depth: 0,
  isInString: false,
  isEscaped: false,
  previous: 0,
  maxLevels: Infinity,
};

const opens = (byte: number): boolean => byte === OPEN_BRACKET || byte === OPEN_BRACE;
const closes = (byte: number): boolean => byte === CLOSE_BRACKET || byte === CLOSE_BRACE;

/** The byte length of `indent(json)`. */
export function indentedSize(json: Buffer): number {
  return layOut(json, { ...START }, json.length);
}

/** Changes only white space. @param maxLevels deeper lines are indented no further. */
export function indent(json: Buffer, maxLevels?: number): string {
  return Buffer.concat([...indentInChunks(json, maxLevels)]).toString();
}

/** Indentation can make a value 60 times as large, so a download never holds all of it. */
export function* indentInChunks(json: Buffer, maxLevels = Infinity): Generator<Buffer> {
  const position = { ...START, maxLevels };
  while (position.at < json.length) {
    const end = Math.min(json.length, position.at + INPUT_BYTES_PER_CHUNK);
    const size = layOut(json, { ...position }, end);
    const output = Buffer.alloc(size, ' ');
    layOut(json, position, end, output);
    yield output;
  }
}

/** Moves `position` to `end`, and returns the indented size of that part. @param output must be filled with spaces. */
function layOut(json: Buffer, position: Position, end: number, output?: Buffer): number {
  let { at, depth, isInString, isEscaped, previous } = position;
  let size = 0;
  const write = (byte: number, spacesAfter: number): void => {
    if (output !== undefined) output[size] = byte;
    size += 1 + spacesAfter;
  };
  for (; at < end; at++) {
    const byte = json[at] ?? 0;
    if (isInString) {
      isInString = byte !== QUOTE || isEscaped;
      isEscaped = byte === BACKSLASH && !isEscaped;
      write(byte, 0);
      continue;
    }
    if (byte <= SPACE) continue;
    if (closes(byte)) depth -= 1;
    // An empty array or object stays on one line.
    if (previous === COMMA || opens(previous) !== closes(byte)) {
      write(NEWLINE, SPACES_PER_LEVEL * Math.min(depth, position.maxLevels));
    }
    write(byte, byte === COLON ? 1 : 0);
    if (opens(byte)) depth += 1;
    isInString = byte === QUOTE;
    previous = byte;
  }
  Object.assign(position, { at, depth, isInString, isEscaped, previous });
  return size;
}
