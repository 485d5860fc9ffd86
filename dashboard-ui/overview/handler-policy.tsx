// The retry policy and the settings of a handler.
import type { JSX } from 'preact';
import type { HandlerDetail } from '../../src/tools/operations/monitor/types.js';
import { formatCount, formatDuration } from '../frame/format.js';
import { Card, Facts } from '../frame/layout.js';

const LISTED_DELAYS = 12;
const STRATEGIES = { hold: 'Delayed nack', local: 'In memory', republish: 'Retry topic' };
const ENDS = { publish: 'Dead-letter the message', skip: 'Discard the message', block: 'Block the message' };
const TYPES = { shared: 'Shared', 'key-shared': 'Key_Shared', failover: 'Failover', exclusive: 'Exclusive' };
const ORDERINGS = { none: 'None', key: 'Per key', partition: 'Per partition' };

export function RetryPolicy({ policy }: HandlerDetail): JSX.Element {
  const { maxDeliveries, waits, worstCaseMs, timeoutMs } = policy;
  const delays = waits.slice(0, LISTED_DELAYS).map(({ maxMs }) => formatDuration(maxMs));
  if (waits.length > LISTED_DELAYS) delays.push('…');
  const hasJitter = waits.some(({ minMs, maxMs }) => minMs < maxMs);
  return (
    <Card title="Retry policy">
      <Facts
        items={[
          ['Attempts', formatCount(maxDeliveries)],
          [hasJitter ? 'Delays, at most' : 'Delays', joined(delays)],
          [
            'Retry method',
            joined([...new Set(waits.flatMap((wait) => wait.strategies))].map((name) => STRATEGIES[name])),
          ],
          ['Total retry time', worstCaseMs ? formatDuration(worstCaseMs) : undefined],
          ['On final failure', policy.onDeadLetter === 'block-key' ? 'Block the key' : ENDS[policy.deadLetter]],
          ['Timeout', timeoutMs === undefined ? 'None' : formatDuration(timeoutMs)],
          ['Error rules', joined((policy.rules ?? []).map(ruleLabel))],
          ['Dependencies', joined(policy.outageRules.map(({ dependency }) => dependency))],
        ]}
      />
    </Card>
  );
}

export function Settings({ policy, sources, outputs, retryTopics, deadLetterTopics }: HandlerDetail): JSX.Element {
  return (
    <Card title="Settings">
      <Facts
        items={[
          ['Subscription type', policy.isBroadcast === true ? 'Broadcast' : TYPES[policy.type]],
          ['Ordering', ORDERINGS[policy.ordering]],
          ['Concurrency', `${formatCount(policy.concurrency)} per worker`],
          ['Sources', topics(sources)],
          ['Tables', topics(policy.tables ?? [])],
          ['Routes', policy.routing && routes(policy.routing)],
          ['Outputs', topics(outputs)],
          ['Retry topics', topics(retryTopics)],
          ['Dead letter topics', topics(deadLetterTopics)],
        ]}
      />
    </Card>
  );
}

function ruleLabel({ error, dependency, hiddenBy }: NonNullable<HandlerDetail['policy']['rules']>[number]): string {
  const rule = dependency === undefined ? error : `${error} → ${dependency} is down`;
  return hiddenBy === undefined ? rule : `${rule} (hidden by ${hiddenBy})`;
}

function routes(routing: NonNullable<HandlerDetail['policy']['routing']>): JSX.Element[] {
  const lines = routing.routes.map(
    ({ types, method }) => `${routing.name} = ${types.join(', ')}${method === undefined ? '' : ` → ${method}`}`,
  );
  const others = routing.unmatched === 'skip' ? 'Other types are skipped' : 'Other types fail';
  return [...lines, others].map((line) => <div key={line}>{line}</div>);
}

function joined(texts: readonly string[]): string | undefined {
  return texts.length === 0 ? undefined : texts.join(', ');
}

function topics(names: readonly string[]): JSX.Element[] | undefined {
  return names.length === 0
    ? undefined
    : names.map((name) => (
        <div key={name} class="mono">
          {name}
        </div>
      ));
}
