// A callback's token is the key of its workflow, followed by a secret. The secret is recorded instead of derived,
// because a run's seed is part of its idempotency keys.
//
// An answer travels as an update whose name holds a hash of the token, so every store and release can carry it.
//
// A callback is two commands: the first records the token, and the second waits for the answer.
import { SECRET_LENGTH, randomSecret } from '../../system/random-secret.js';
import { sha256 } from '../../system/sha256.js';
import type { WorkflowKey } from '../../ports/workflow-store.js';
import { isWorkflowName } from '../define/definition.js';

const ANSWER_NAME_PREFIX = 'pulsework.callback.';

export function createToken({ name, id }: WorkflowKey): string {
  return Buffer.from(JSON.stringify([name, id])).toString('base64url') + randomSecret();
}

/** Returns undefined unless the text has the form of a token. */
export function workflowOfToken(token: string): WorkflowKey | undefined {
  try {
    const [name, id] = JSON.parse(Buffer.from(token.slice(0, -SECRET_LENGTH), 'base64url').toString()) as unknown[];
    return isWorkflowName(name) && typeof id === 'string' && id !== '' ? { name, id } : undefined;
  } catch {
    return undefined;
  }
}

/** The name of the update that answers a callback. */
export function answerNameOf(token: string): string {
  return ANSWER_NAME_PREFIX + sha256(token, 'base64url');
}

export function isAnswerName(updateName: string): boolean {
  return updateName.startsWith(ANSWER_NAME_PREFIX);
}
