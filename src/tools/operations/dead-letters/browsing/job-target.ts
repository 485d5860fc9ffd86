// Turns the selection on a dashboard page into the query and the topics of a redrive or purge.
import { ConfigurationError, PulseworkError } from '../../../../core/base/errors.js';
import { SEARCHES_MASKED_TEXT } from '../query.js';
import type { RedriveOptions } from '../types.js';
import type { LetterBrowser } from './letter-browser.js';
import type { RedriveOrPurgeRequest, RedriveOrPurgeJob } from './types.js';

interface JobTarget extends Pick<
  RedriveOrPurgeJob,
  'topic' | 'topics' | 'handler' | 'reason' | 'cause' | 'fingerprint'
> {
  readonly options: RedriveOptions;
}

/** @throws ConfigurationError, PulseworkError ILLEGAL_STATE */
export async function resolveJobTarget(request: RedriveOrPurgeRequest, browser: LetterBrowser): Promise<JobTarget> {
  const { id, ids, group, handler, search, payload } = request;
  const hasFilter = [ids, group, handler, search].some((filter) => filter !== undefined);
  if (id !== undefined && !hasFilter) return resolveSingleLetterTarget(id, payload, browser);
  if (!hasFilter || id !== undefined || payload !== undefined) {
    throw new ConfigurationError([
      'set "group", "handler", "search" or "ids", or else "id" with an optional "payload"',
    ]);
  }
  const found = group === undefined ? undefined : browser.findGroup(group);
  const topics = await browser.findTopicsMatching({ ids, group, handler, search });
  const [topic] = topics;
  if (topic === undefined || (group !== undefined && found === undefined)) throw letterNotListedError();
  const { reason, cause, fingerprint } = found?.group ?? {};
  const options = { ids, handler, search, ...found?.query, [SEARCHES_MASKED_TEXT]: true };
  return { topic, topics, handler: found?.group.handler ?? handler, reason, cause, fingerprint, options };
}

async function resolveSingleLetterTarget(
  id: string,
  payload: string | undefined,
  browser: LetterBrowser,
): Promise<JobTarget> {
  const opened = await browser.fetchLetter(id);
  if (opened === undefined) throw letterNotListedError();
  const letter = opened.stored;
  const { queue, handler, reason, cause, redactedFingerprint } = letter;
  return {
    topic: queue.topic,
    topics: [queue.topic],
    handler,
    reason: reason && letter.redactAndTruncate(reason),
    cause: letter.redactAndTruncate(cause),
    fingerprint: letter.redactAndTruncate(redactedFingerprint),
    options: { ids: [id], ...(payload !== undefined && { payload: await opened.encodeEditedPayload(payload) }) },
  };
}

function letterNotListedError(): PulseworkError {
  const message = 'the selected letters are no longer listed; they may have been redriven or purged';
  return new PulseworkError('ILLEGAL_STATE', message);
}
