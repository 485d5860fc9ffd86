// Payload serialization. A codec must be pure.

/** Converts payloads to and from bytes. `T` is the payload type of a topic without a schema. */
export interface Codec<T = unknown> {
  /** Short name for messages and reports, e.g. `json`. */
  readonly name: string;
  /** @throws if the value cannot be encoded. The publish then fails permanently. */
  encode(value: T): Uint8Array;
  /** @throws when the bytes cannot be read: the delivery is then dead-lettered as `undecodable`. */
  decode(bytes: Uint8Array): T;
}

const encoder = new TextEncoder();
/** Strict: bytes that are not UTF-8 are undecodable, never silently replaced. */
const decoder = new TextDecoder('utf-8', { fatal: true });
/** Also strict, but preserves a byte order mark as an ordinary character. */
const exactDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** UTF-8 JSON, the default codec. Cannot encode a top-level `undefined` or cyclic values. */
export const jsonCodec: Codec = {
  name: 'json',
  encode(value) {
    const text = JSON.stringify(value) as string | undefined;
    if (text === undefined) throw new TypeError('undefined, a function or a symbol cannot be encoded as JSON');
    return encoder.encode(text);
  },
  decode: (bytes) => parseJson(decoder.decode(bytes)),
};

/** UTF-8 text. */
export const textCodec: Codec<string> = {
  name: 'text',
  encode(value) {
    if (typeof (value as unknown) !== 'string')
      throw new TypeError(`the text codec expects a string, got ${typeof value}`);
    return encoder.encode(value);
  },
  decode: (bytes) => exactDecoder.decode(bytes),
};

/** Passes bytes through unchanged. */
export const bytesCodec: Codec<Uint8Array> = {
  name: 'bytes',
  encode(value) {
    if (!((value as unknown) instanceof Uint8Array))
      throw new TypeError(`the bytes codec expects a Uint8Array, got ${typeof value}`);
    return value;
  },
  decode: (bytes) => bytes,
};

/** Some errors from `JSON.parse` quote the input. Errors are logged, and payloads must not be. */
function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw String(error).includes('"') ? new SyntaxError('Unexpected token: the payload is not valid JSON') : error;
  }
}
