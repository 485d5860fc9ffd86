// The built-in workflow codec. Its output is: format (1 byte), length of the key id (1), key id, nonce (12), ciphertext,
// authentication tag (16). The tag also covers the format and the key id.
import { createCipheriv, createDecipheriv, createSecretKey, randomBytes, type KeyObject } from 'node:crypto';
import { checkOptions, option, type OptionTable } from '../core/base/option-table.js';
import { OptionChecker } from '../core/base/options.js';
import type { WorkflowCodec } from '../core/formats/workflow-codec.js';

export interface AesGcmCodecOptions {
  /** Keys of 32 bytes, as bytes or base64, by key id. Data names its key, so keep a key while its data exists. */
  readonly keys: Readonly<Record<string, Uint8Array | string | undefined>>;
  /** The id of the key for new data. */
  readonly encryptWith: string;
}

const ALGORITHM = 'aes-256-gcm';
const FORMAT_VERSION = 1;
const KEY_BYTES = 32;
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
const KEY_ID_PATTERN = /^[\w.-]{1,64}$/;
const BASE64_KEY_PATTERN = /^[\w+/-]{43}=?$/;

/**
 * Creates a `workflowCodec` that encrypts with AES-256-GCM.
 * @throws ConfigurationError
 * @example
 * const workflowCodec = aesGcmCodec({ keys: { k1: process.env.WORKFLOW_KEY }, encryptWith: 'k1' });
 */
export function aesGcmCodec(options: AesGcmCodecOptions): WorkflowCodec {
  const keys = validateAndImportKeys(options);
  const current = keys.get(options.encryptWith) as KeyObject;
  const header = Buffer.from([FORMAT_VERSION, options.encryptWith.length, ...Buffer.from(options.encryptWith)]);
  return {
    encode(plain) {
      const nonce = randomBytes(NONCE_BYTES);
      const cipher = createCipheriv(ALGORITHM, current, nonce).setAAD(header);
      return Buffer.concat([header, nonce, cipher.update(plain), cipher.final(), cipher.getAuthTag()]);
    },
    decode: (encoded) => decrypt(Buffer.from(encoded), keys),
  };
}

/** The id of the key that encrypted `encoded`. Undefined if it is not in this codec's format. */
export function aesGcmKeyIdOf(encoded: Uint8Array): string | undefined {
  const id = Buffer.from(encoded.subarray(2, 2 + (encoded[1] ?? 0))).toString('latin1');
  return encoded[0] === FORMAT_VERSION && KEY_ID_PATTERN.test(id) ? id : undefined;
}

function decrypt(bytes: Buffer, keys: ReadonlyMap<string, KeyObject>): Uint8Array {
  const nonceAt = 2 + (bytes[1] ?? 0);
  const textAt = nonceAt + NONCE_BYTES;
  const tagAt = bytes.length - TAG_BYTES;
  if (bytes[0] !== FORMAT_VERSION || tagAt < textAt) throw new Error('it was not encrypted by aesGcmCodec()');
  const id = bytes.toString('latin1', 2, nonceAt);
  const key = keys.get(id);
  if (key === undefined) throw new Error(`it was encrypted with the key ${JSON.stringify(id)}; add that key to "keys"`);
  const decipher = createDecipheriv(ALGORITHM, key, bytes.subarray(nonceAt, textAt), { authTagLength: TAG_BYTES });
  decipher.setAAD(bytes.subarray(0, nonceAt)).setAuthTag(bytes.subarray(tagAt));
  try {
    return Buffer.concat([decipher.update(bytes.subarray(textAt, tagAt)), decipher.final()]);
  } catch (cause) {
    throw new Error(`the key ${JSON.stringify(id)} is wrong, or the data was changed`, { cause });
  }
}

const AES_GCM_CODEC_OPTIONS = {
  keys: option.checkedSeparately(),
  encryptWith: option.checkedSeparately(),
} satisfies OptionTable<AesGcmCodecOptions>;

/** The messages show no given value, because it may be a key. */
function validateAndImportKeys(options: AesGcmCodecOptions): ReadonlyMap<string, KeyObject> {
  const check = new OptionChecker('aesGcmCodec');
  const isObject = (value: unknown): boolean => typeof value === 'object' && value !== null;
  if (!isObject(options) || !isObject(options.keys) || options.keys instanceof Uint8Array) {
    check.problem('pass { keys: { [id]: key }, encryptWith: id }');
  }
  check.throwIfAny();
  checkOptions(AES_GCM_CODEC_OPTIONS, options, check);
  const keys = new Map<string, KeyObject>();
  for (const [id, given] of Object.entries(options.keys)) {
    const bytes =
      typeof given === 'string' && BASE64_KEY_PATTERN.test(given.trim()) ? Buffer.from(given, 'base64') : given;
    if (!KEY_ID_PATTERN.test(id)) check.problem('a key id must be 1 to 64 letters, digits, ".", "_" or "-"');
    else if (bytes instanceof Uint8Array && bytes.length === KEY_BYTES) keys.set(id, createSecretKey(bytes));
    else {
      check.problem(
        `"keys.${id}" ${given === undefined ? 'is not set' : 'must be 32 bytes, or their base64'}; create a key with: openssl rand -base64 32`,
      );
    }
  }
  if (typeof (options.encryptWith as unknown) !== 'string' || !Object.hasOwn(options.keys, options.encryptWith)) {
    check.problem('"encryptWith" must be the id of one of the "keys"');
  }
  check.throwIfAny();
  return keys;
}
