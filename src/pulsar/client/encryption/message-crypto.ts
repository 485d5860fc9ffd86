// Pulsar's end-to-end encryption: AES-GCM per entry, with the data key wrapped for each recipient in the metadata.
import { createCipheriv, createDecipheriv, randomBytes } from 'node:crypto';
import { ConfigurationError } from '../../../core/base/errors.js';
import { hours } from '../../../core/base/options.js';
import type { Entry } from '../protocol/frames.js';
import type { MessageMetadata } from '../protocol/message-metadata.js';
import type { KeyPair, KeyRing } from './key-ring.js';
import { unwrapKey, wrapKey } from './key-wrapping.js';

const IV_BYTES = 12;
const AUTH_TAG_BYTES = 16;
/** As in the Java client. It keeps the number of random IVs per key within GCM's limit. */
const DATA_KEY_LIFETIME_MS = hours(4);
const MAX_CACHED_KEYS = 1_000;

export type Encrypt = (metadata: MessageMetadata, payload: Uint8Array) => Entry;

export interface DecryptedEntry {
  readonly entry: Entry;
  /** The entry's keys that this client can encrypt for. */
  readonly encryptWith: readonly string[];
}

export class MessageCrypto {
  readonly #keyRing: KeyRing;
  /** By key name and wrapped key. Unwrapping takes about a millisecond. */
  readonly #dataKeys: Map<string, Buffer> = new Map();

  constructor(keyRing: KeyRing) {
    this.#keyRing = keyRing;
  }

  /** One problem for each name without a key. */
  missingKeys(names: readonly string[]): readonly string[] {
    return names
      .filter((name) => !this.#keyRing.has(name))
      .map((name) => `"encryptWith" names the key "${name}"; add it to the transport's "encryptionKeys"`);
  }

  /** Returns the function that encrypts one publisher's entries. @throws ConfigurationError for an unknown key. */
  encryptor(names: readonly string[]): Encrypt {
    const problems = this.missingKeys(names);
    if (problems.length > 0) throw new ConfigurationError(problems);
    let current: DataKey | undefined;
    const recipients = [...this.#keyRing].filter(([name]) => names.includes(name));
    return (metadata, payload) => {
      if (current === undefined || metadata.publishTime >= current.expiresMs) {
        current = newDataKey(recipients, metadata.publishTime);
      }
      const iv = randomBytes(IV_BYTES);
      const cipher = createCipheriv('aes-256-gcm', current.secret, iv);
      const uncompressedSize = metadata.uncompressedSize ?? metadata.totalChunkMsgSize ?? payload.length;
      return {
        metadata: { ...metadata, uncompressedSize, encryptionKeys: current.encryptedKeys, encryptionParam: iv },
        payload: Buffer.concat([cipher.update(payload), cipher.final(), cipher.getAuthTag()]),
      };
    };
  }

  /** Returns the entry in clear text, or the reason why it cannot be decrypted. */
  decrypt({
    metadata: { encryptionKeys = [], encryptionParam, ...metadata },
    payload,
  }: Entry): DecryptedEntry | string {
    const names = encryptionKeys.map(({ key }) => key);
    let reason = `it is encrypted with the key "${names.join('" or "')}"; add the private key to "encryptionKeys"`;
    for (const { key: name, value } of encryptionKeys) {
      try {
        const dataKey = this.#unwrapDataKey(name, value);
        if (dataKey === undefined) continue;
        const entry = { metadata, payload: decryptPayload(payload, dataKey, encryptionParam ?? Buffer.alloc(0)) };
        return { entry, encryptWith: names.filter((each) => this.#keyRing.has(each)) };
      } catch {
        reason = `it is encrypted with the key "${name}", but the private key of that name does not decrypt it`;
      }
    }
    return reason;
  }

  #unwrapDataKey(name: string, wrapped: Uint8Array): Buffer | undefined {
    const privateKey = this.#keyRing.get(name)?.privateKey;
    if (privateKey === undefined) return undefined;
    const id = `${Buffer.from(wrapped).toString('base64')} ${name}`;
    let dataKey = this.#dataKeys.get(id);
    if (dataKey === undefined) {
      dataKey = unwrapKey(wrapped, privateKey);
      if (this.#dataKeys.size >= MAX_CACHED_KEYS) this.#dataKeys.clear();
      this.#dataKeys.set(id, dataKey);
    }
    return dataKey;
  }
}

interface DataKey {
  readonly secret: Buffer;
  readonly encryptedKeys: MessageMetadata['encryptionKeys'];
  readonly expiresMs: number;
}

function newDataKey(recipients: readonly (readonly [string, KeyPair])[], nowMs: number): DataKey {
  const secret = randomBytes(32);
  const wrapped = recipients.map(([key, { publicKey }]) => ({ key, value: wrapKey(secret, publicKey) }));
  return { secret, encryptedKeys: wrapped, expiresMs: nowMs + DATA_KEY_LIFETIME_MS };
}

function decryptPayload(payload: Buffer, dataKey: Buffer, iv: Uint8Array): Buffer {
  // A JVM with restricted cryptography uses 128-bit keys.
  const algorithm = dataKey.length === 16 ? 'aes-128-gcm' : 'aes-256-gcm';
  const decipher = createDecipheriv(algorithm, dataKey, iv, { authTagLength: AUTH_TAG_BYTES });
  decipher.setAuthTag(payload.subarray(-AUTH_TAG_BYTES));
  return Buffer.concat([decipher.update(payload.subarray(0, -AUTH_TAG_BYTES)), decipher.final()]);
}
