// A callback's token is the key of its workflow, followed by a secret. The secret is recorded instead of derived,
// because a run's seed is part of its idempotency keys.
//
// An answer travels as an update whose name holds a hash of the token, so every store and release can carry it.
//
// A callback is two commands: the first records the token, and the second waits for the answer.
import { SECRET_LENGTH, randomSecret } from '../../system/random-secret.js';
import { sha256 } from '../../system/sha256.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { isWorkflowName } from '../define/definition.js';

const ANSWER_NAME_PREFIX = 'pulsework.callback.';
/** The key begins with `["`, which is `Wy` in base64url. */
const TOKEN_PATTERN = /^Wy[\w-]+$/;
/** The limit is enough for the longest id, and bounds the stack of the regular expression. */
const KEY_PATTERN = /\["[^"\\]+","(?:[^"\\]|\\.){1,100000}"\]/y;

export function createToken({ name, id }: WorkflowKey): string {
  return Buffer.from(JSON.stringify([name, id])).toString('base64url') + randomSecret();
}

/** Returns undefined unless the text has the form of a token. */
export function workflowOfToken(token: string): WorkflowKey | undefined {
  if (!TOKEN_PATTERN.test(token)) return undefined;
  try {
    const [name, id] = JSON.parse(Buffer.from(token.slice(0, -SECRET_LENGTH), 'base64url').toString()) as unknown[];
    return isWorkflowName(name) && typeof id === 'string' && id !== '' ? { name, id } : undefined;
  } catch {
    return undefined;
  }
}

/** Replaces the secret of each token, including one that is cut short. The text keeps its length. */
export function maskTokens(text: string): string {
  let masked = '';
  for (const { 0: word, index: wordIndex } of text.matchAll(/Wy[IJ][\w-]+/g)) {
    // Four characters encode three bytes, so four decodings serve every place in the word where a token may begin.
    const decodings = [0, 1, 2, 3].map((shift) => Buffer.from(word.slice(shift), 'base64url').toString('latin1'));
    for (const { index } of word.matchAll(/Wy[IJ]/g)) {
      KEY_PATTERN.lastIndex = Math.floor(index / 4) * 3;
      const [key] = KEY_PATTERN.exec(decodings[index % 4] ?? '') ?? [];
      if (key === undefined || wordIndex + index < masked.length) continue;
      const keyEnd = index + Math.ceil((key.length * 4) / 3);
      masked += text.slice(masked.length, wordIndex + keyEnd);
      masked += '*'.repeat(Math.min(SECRET_LENGTH, word.length - keyEnd));
    }
  }
  return masked + text.slice(masked.length);
}

/** The name of the update that answers a callback. */
export function answerNameOf(token: string): string {
  return ANSWER_NAME_PREFIX + sha256(token, 'base64url');
}

export function isAnswerName(updateName: string): boolean {
  return updateName.startsWith(ANSWER_NAME_PREFIX);
}
