// Lists the problems of an application, most serious first.
import { localName } from '../../core/message/topic-name.js';
import type { OutboxHealth, StallHealth } from '../../ports/runtime-view.js';
import type { ReadResult } from './cached-read.js';
import { countOf } from './handler-status.js';
import type { AttentionItem, DeadLetterCount, HandlerSummary, WorkflowProblem } from './types.js';

export interface AttentionFacts {
  readonly handlers: readonly HandlerSummary[];
  readonly stalls: readonly StallHealth[];
  readonly outbox: OutboxHealth | undefined;
  readonly brokerError: string | undefined;
  readonly deadLetters: ReadResult<readonly DeadLetterCount[] | undefined>;
  readonly workflows: ReadResult<readonly WorkflowProblem[]>;
  /** The reason of a handler's latest permanent failure in this worker. */
  readonly finalFailureOf: (handler: string) => string | undefined;
  /** Redacts a text that belongs to no single handler. */
  readonly shown: (text: string) => string;
}

const STALL_TITLES: Readonly<Record<StallHealth['kind'], string>> = {
  connection: 'The broker connection is down',
  publish: 'Publishing is stalled',
  'unacked-limit': 'Too many messages are unacknowledged',
  'unreadable-entry': 'An entry cannot be read',
  storage: 'A store is failing',
  paused: 'A subscription is paused',
  'slow-call': 'A call is not returning',
};

export function attentionItems(facts: AttentionFacts): AttentionItem[] {
  const { shown } = facts;
  // A cause that stalls many handlers appears once.
  const shared = facts.stalls.filter(({ kind, subscription }) => kind === 'connection' || subscription === undefined);
  const reasons = new Set(shared.map(({ reason }) => shown(reason)));
  const items = [
    ...stallItems(shared, facts),
    ...readErrorItems(facts),
    ...facts.handlers.flatMap(handlerItem).filter(({ cause }) => !reasons.has(shown(cause))),
    ...outboxItems(facts),
    ...(facts.workflows.value ?? []).map(workflowItem),
    ...(facts.deadLetters.value ?? []).flatMap((queue) => deadLetterItem(queue, facts)),
  ];
  return items.sort((a, b) => Number(b.level === 'error') - Number(a.level === 'error'));
}

function stallItems(stalls: readonly StallHealth[], { shown }: AttentionFacts): AttentionItem[] {
  const items = Object.entries(STALL_TITLES).flatMap(([kind, title]): AttentionItem | [] => {
    const [first, ...others] = new Set(stalls.filter((stall) => stall.kind === kind).map(({ reason }) => reason));
    if (first === undefined) return [];
    const cause = shown(first) + (others.length === 0 ? '' : ` (and ${others.length} more)`);
    return { id: `stall ${kind}`, level: 'error', title, cause, scope: 'worker' };
  });
  return items.filter((item) => items.find(({ cause }) => cause === item.cause) === item);
}

function readErrorItems({ brokerError, deadLetters, workflows, stalls, shown }: AttentionFacts): AttentionItem[] {
  const isConnected = !stalls.some(({ kind }) => kind === 'connection');
  return Object.entries({
    'Cannot read statistics from the broker': isConnected ? brokerError : undefined,
    'Cannot count dead letters': isConnected && brokerError === undefined ? deadLetters.error : undefined,
    'Cannot read the workflow store': workflows.error,
  }).flatMap(([title, error]) =>
    error === undefined ? [] : { id: title, level: 'error', title, cause: shown(error), scope: 'application' },
  );
}

function handlerItem({ name, status: { level, label, cause = '', scope } }: HandlerSummary): AttentionItem[] {
  if (level === 'ok' || level === 'unknown') return [];
  const title = `${name}: ${label.toLowerCase()}`;
  return [{ id: `handler ${name}`, level, title, cause, scope, target: { view: 'handler', handler: name } }];
}

function outboxItems({ outbox, shown }: AttentionFacts): AttentionItem[] {
  if (outbox === undefined || (outbox.reason === undefined && outbox.refused === 0)) return [];
  const rejected = `${countOf(outbox.refused, 'rejected message needs', 'rejected messages need')} manual intervention.`;
  const cause = shown(outbox.reason ?? rejected);
  return [{ id: 'outbox', level: 'error', title: 'The outbox cannot publish', cause, scope: 'application' }];
}

function workflowItem({ workflow, status, count, isCapped, reason }: WorkflowProblem): AttentionItem {
  return {
    id: `workflows ${status} ${workflow}`,
    level: status === 'failed' ? 'warning' : 'error',
    title: `${workflow}: ${isCapped ? 'at least ' : ''}${countOf(count, `${status} workflow`)}`,
    cause: reason === undefined ? 'Open a workflow to see the cause.' : `${count > 1 ? 'For example: ' : ''}${reason}`,
    scope: 'application',
    target: { view: 'workflows', workflow, status },
  };
}

function deadLetterItem(queue: DeadLetterCount, { finalFailureOf }: AttentionFacts): AttentionItem[] {
  const { topic, subscription, handlers, count = 0 } = queue;
  if (count === 0) return [];
  const handler = handlers.length === 1 ? handlers[0] : undefined;
  const reason = handlers.map(finalFailureOf).find((each) => each !== undefined);
  return [
    {
      id: `dead-letters ${topic} ${subscription}`,
      level: 'warning',
      title: `${handler ?? localName(topic)}: ${countOf(count, 'dead letter')}`,
      cause: reason === undefined ? `Open ${localName(topic)} to see the errors.` : `Latest in this worker: ${reason}`,
      scope: 'subscription',
      target: { view: 'dead-letters', handler },
    },
  ];
}
