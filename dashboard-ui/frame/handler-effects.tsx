// What else happens when an operator makes a handler run: its pause does not hold it back, and it publishes its outputs.
import type { VNode } from 'preact';
import type { HandlerSummary, Overview } from '../../src/tools/operations/monitor/types.js';
import { shortTopic } from './format.js';
import { Notice } from './layout.js';
import { Preview } from './preview.js';
import { usePoll } from './use-poll.js';

interface Props {
  readonly action: 'replay' | 'redrive';
  /** Selects the handlers that will run. */
  readonly isAffected: (handler: HandlerSummary) => boolean;
}

/** The enclosing dialog cannot be confirmed until the state of the handlers is known. */
export function HandlerEffects({ action, isAffected }: Props): VNode {
  const poll = usePoll<Overview>('overview', {}, ({ isLoading }) => (isLoading ? 500 : 2_000));
  return (
    <Preview poll={{ ...poll, data: poll.data?.isLoading === true ? undefined : poll.data }}>
      {({ handlers }) =>
        handlers
          .filter(isAffected)
          .flatMap((handler) => [
            <Pause key={`pause ${handler.name}`} action={action} handler={handler} />,
            <Outputs key={`outputs ${handler.name}`} handler={handler} all={handlers} />,
          ])
      }
    </Preview>
  );
}

function Pause({ action, handler }: Pick<Props, 'action'> & { readonly handler: HandlerSummary }): VNode | null {
  const { label, pause, worker, retryTopics } = handler;
  if (pause === undefined && worker?.health.pausedBy.includes('operator') !== true) return null;
  const waitsForWorkers = action === 'redrive' && retryTopics.length > 0;
  return (
    <Notice tone="warn" title={`${label} is paused${pause?.reason ? `: ${pause.reason}` : ''}`}>
      {waitsForWorkers
        ? 'Its letters wait on the retry topic until the handler is resumed.'
        : `The pause does not stop a ${action}, so the handler runs now.`}
    </Notice>
  );
}

interface OutputsProps {
  readonly handler: HandlerSummary;
  readonly all: readonly HandlerSummary[];
}

function Outputs({ handler: { label, outputs, workflow }, all }: OutputsProps): VNode | null {
  if (workflow !== undefined) return null;
  // Without `publishes`, an output is known only after a running worker has sent one.
  if (outputs.length === 0) return <p>If {label} publishes messages, their subscribers receive them.</p>;
  const readers = all.filter(({ sources }) => sources.some((source) => outputs.includes(source)));
  return (
    <Notice tone="warn" title={`${label} publishes to ${outputs.map(shortTopic).join(', ')}`}>
      Each run can publish there, even if an earlier run of that message has done so. Every subscription receives these
      messages{readers.length > 0 && `, including ${readers.map((reader) => reader.label).join('; ')}`}.
    </Notice>
  );
}
