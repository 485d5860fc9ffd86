// Indents compact JSON as `JSON.stringify` does. It works on the bytes, so that large integers keep their digits and a
// large text needs no object for each token.
const [QUOTE, BACKSLASH, COMMA, COLON, ...BRACKETS] = Buffer.from('"\\,:[{]}');
const NEWLINE = 0x0a;
const INPUT_BYTES_PER_CHUNK = 16_384;

interface Position {
  at: number;
  depth: number;
  isInString: boolean;
  isEscaped: boolean;
}

const START: Readonly<Position> = { at: 0, depth: 0, isInString: false, isEscaped: false };

const opens = (byte: number | undefined): boolean => byte === BRACKETS[0] || byte === BRACKETS[1];
const closes = (byte: number | undefined): boolean => byte === BRACKETS[2] || byte === BRACKETS[3];

/** The byte length of `indent(json)`. */
export function indentedSize(json: Buffer): number {
  return layOut(json, { ...START }, json.length);
}

export function indent(json: Buffer): string {
  return Buffer.concat([...indentInChunks(json)]).toString();
}

/** Indentation can make a value 60 times as large, so a download never holds all of it. */
export function* indentInChunks(json: Buffer): Generator<Buffer> {
  for (const position = { ...START }; position.at < json.length;) {
    const end = Math.min(json.length, position.at + INPUT_BYTES_PER_CHUNK);
    const output = Buffer.alloc(layOut(json, { ...position }, end), ' ');
    layOut(json, position, end, output);
    yield output;
  }
}

/** Moves `position` to `end`, and returns the indented size of that part. @param output must be filled with spaces. */
function layOut(json: Buffer, position: Position, end: number, output?: Buffer): number {
  let { at, depth, isInString, isEscaped } = position;
  let size = 0;
  const write = (byte: number, spaces: number): void => {
    if (output !== undefined) output[size] = byte;
    size += 1 + spaces;
  };
  for (; at < end; at++) {
    const byte = json[at] ?? 0;
    if (byte === QUOTE && !isEscaped) isInString = !isInString;
    isEscaped = byte === BACKSLASH && !isEscaped;
    if (!isInString && closes(byte) && !opens(json[at - 1])) write(NEWLINE, 2 * --depth);
    write(byte, !isInString && byte === COLON ? 1 : 0);
    if (isInString) continue;
    if (byte === COMMA) write(NEWLINE, 2 * depth);
    if (opens(byte) && !closes(json[at + 1])) write(NEWLINE, 2 * ++depth);
  }
  Object.assign(position, { at, depth, isInString, isEscaped });
  return size;
}
