// Workflow codecs with fixed keys.
import { aesGcmCodec, type WorkflowCodec } from 'pulsework';

/** Encrypts with the first key. Each key is derived from its id. */
export function testCodec(encryptWith = 'k1', ...others: readonly string[]): WorkflowCodec {
  const keys = Object.fromEntries([encryptWith, ...others].map((id) => [id, Buffer.alloc(32, id)]));
  return aesGcmCodec({ keys, encryptWith });
}
