// Parses and validates the named keys for end-to-end encryption.
import { createPrivateKey, createPublicKey, type KeyObject } from 'node:crypto';
import type { OptionChecker } from '../../../core/base/options.js';
import { normalizePem } from '../authentication/secret-text.js';
import { wrapKey } from './key-wrapping.js';

export interface KeyPair {
  readonly publicKey: KeyObject;
  readonly privateKey: KeyObject | undefined;
}

export type KeyRing = ReadonlyMap<string, KeyPair>;

/** Problems never include a value, which may be a private key. */
export function resolveKeyRing(keys: unknown, check: OptionChecker): KeyRing {
  const ring: Map<string, KeyPair> = new Map();
  if (keys === undefined) return ring;
  if (typeof keys !== 'object' || keys === null || Symbol.iterator in keys) {
    check.problem('"encryptionKeys" must be an object that maps key names to keys in PEM format');
    return ring;
  }
  for (const [name, pem] of Object.entries(keys)) {
    try {
      ring.set(name, keyPairOf(normalizePem(pem as string | Uint8Array)));
    } catch {
      check.problem(
        `"encryptionKeys.${name}" must be the contents of a PEM file with an RSA, P-256, P-384 or P-521 key that has no passphrase`,
      );
    }
  }
  return ring;
}

function keyPairOf(pem: string): KeyPair {
  const privateKey = pem.includes('PRIVATE KEY-----') ? createPrivateKey({ key: pem, passphrase: '' }) : undefined;
  const publicKey = createPublicKey(privateKey ?? pem);
  // Rejects unsupported key types now rather than at the first publish.
  wrapKey(Buffer.alloc(32), publicKey);
  return { publicKey, privateKey };
}
