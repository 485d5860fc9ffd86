// Finds the handler and the blocked key that an operator has named.
import { PulseworkError } from '../../../core/base/errors.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import type { BlockedKeySelection } from '../../../handlers/status/report-types.js';
import { findPlan } from './status-assessment.js';
import type { HandlerRow } from './status-summary.js';

const MESSAGE_ID_PATTERN = /^\d+(:-?\d+){2,3}$/;

export function findHandler(
  rows: readonly HandlerRow[],
  plans: readonly HandlerPlan[],
  name: string,
  subscription: string | undefined,
): HandlerRow {
  const named = rows.filter((row) => row.handler === name && (subscription ?? row.subscription) === row.subscription);
  const [only, other] = named;
  if (only !== undefined && other === undefined) return only;
  const own = named.find((row) => findPlan(plans, row) !== undefined);
  // A rename leaves the pause and the last reports of the former subscription behind, but no worker.
  if (own !== undefined && named.every((row) => row.subscription === own.subscription || row.figures === undefined)) {
    return own;
  }
  if (only !== undefined && named.every((row) => row.subscription === only.subscription)) {
    // Without a config, the pause of a handler that no longer runs must not get in the way.
    const [running, second] = named.filter(({ figures }) => figures !== undefined);
    if (running !== undefined && second === undefined) return running;
    throw new PulseworkError(
      'CONFIGURATION_INVALID',
      `several deployments have a handler "${name}"; pass --config with the config of one, or give that config to Handlers`,
    );
  }
  const known = rows.map((row) => `${row.handler} (${row.subscription})`).join(', ') || 'none';
  throw new PulseworkError(
    'CONFIGURATION_INVALID',
    only === undefined
      ? `there is no such handler "${name}"; the known handlers and their subscriptions are: ${known}`
      : `several handlers are named "${name}"; pass --subscription with one of: ${named.map((row) => row.subscription).join(', ')} (in code, the "subscription" option)`,
  );
}

/**
 * Accepts only a message id, so that a repeated skip cannot reach the next message of the key.
 * @throws PulseworkError CONFIGURATION_INVALID
 */
export function selectBlockedMessage({ blockedKeys }: HandlerRow, messageId: unknown): BlockedKeySelection {
  const listed = blockedKeys.rows.find((row) => row.messageId === messageId);
  if (listed !== undefined) return { message: { topic: listed.topic, messageId: listed.messageId } };
  const blocker = blockedKeys.rows.find(({ key }) => key === messageId);
  // The reports list only the first keys, so the workers look up any other id.
  if (blocker === undefined && typeof messageId === 'string' && MESSAGE_ID_PATTERN.test(messageId)) {
    return { key: messageId };
  }
  const advice =
    blocker === undefined ? '"pulsework status" and the log show it' : `that key is blocked by ${blocker.messageId}`;
  throw new PulseworkError(
    'CONFIGURATION_INVALID',
    `pass the id of the message to skip, because a repeat with its key would skip the next message too; ${advice}`,
  );
}

/** Accepts a key or a message id. The reports list only the first keys, so the workers look up any other key. */
export function selectBlockedKey({ blockedKeys }: HandlerRow, text: unknown): BlockedKeySelection {
  if (typeof text !== 'string') throw new PulseworkError('CONFIGURATION_INVALID', 'the key must be a string');
  const [match, other] = blockedKeys.rows.filter(({ key, messageId }) => key === text || messageId === text);
  if (match === undefined) return { key: text };
  if (other === undefined) return { message: { topic: match.topic, messageId: match.messageId } };
  throw new PulseworkError(
    'CONFIGURATION_INVALID',
    `several blocked keys match ${text}; pass a message id from "pulsework status"`,
  );
}
