// The warnings of a bulk dialog: first what the change will do, then what it leaves out.
import type { VNode } from 'preact';
import type { Obstacle } from '../../src/tools/dashboard/routes/bulk-preview.js';
import type { LeftOutWorkflow } from '../../src/tools/operations/workflows/selected-workflow.js';
import type { WorkflowKey } from '../../src/ports/workflow/workflow-store.js';
import { describeKey } from '../../src/workflow/define/workflow-errors.js';
import { plural } from '../frame/format.js';
import { Notice } from '../frame/layout.js';
import { MergedNotices } from '../frame/preview.js';
import type { BulkPlan } from './bulk-preview.js';
import { describeDelay } from './bulk-result.js';
import { SecondCancellation, StepsAtRisk } from './cancel-warning.js';

interface Props {
  readonly plan: BulkPlan;
}

const RETRY_FROM_PAGE = 'To repeat that work, retry each from its page.';

const TEXTS_BY_REASON: Readonly<
  Record<LeftOutWorkflow['reason'], { readonly cause: string; readonly advice: string }>
> = {
  child: { cause: 'they are children', advice: 'Retry their parents, which run them again.' },
  paused: { cause: 'they are paused', advice: 'To end a pause, unpause the workflow from its page.' },
  requested: { cause: 'an earlier request is still waiting', advice: "A workflow's page says what it waits for." },
  'crashes-workers': {
    cause: 'they crash their workers',
    advice: 'Deploy corrected code, and run "pulsework workflows resume-all" with --include-crashing.',
  },
  fork: { cause: 'a fork may have done their work', advice: RETRY_FROM_PAGE },
  'stopped-child': { cause: 'children that somebody has stopped would run again', advice: RETRY_FROM_PAGE },
  'step-in-doubt': { cause: 'steps that may have had their effect would get new keys', advice: RETRY_FROM_PAGE },
};

const TEXTS_BY_OBSTACLE: Readonly<Record<Obstacle, { readonly cause: string; readonly advice: string }>> = {
  question: { cause: 'they wait for an answer', advice: "Answer the question on each workflow's page." },
  irreversible: {
    cause: 'they have passed their point of no return',
    advice: 'To stop one without undoing anything, force its cancellation from its page.',
  },
};

export function Consequences({ plan: { workflows, alreadyCancelled, mayMissForks } }: Props): VNode {
  const restarted = workflows.filter(({ compensated }) => compensated !== undefined);
  const steps = new Set(restarted.flatMap(({ compensated = [] }) => compensated));
  const notices = workflows.flatMap(({ id, delay, repeats, newKeys }) =>
    [delay && describeDelay(delay), repeats, newKeys].map((text) => ({ subject: id, text })),
  );
  return (
    <>
      {restarted.length > 0 && (
        <Notice tone="warn">
          {`Compensated work of ${plural(restarted.length, 'ended workflow')} runs again: ${[...steps].join(', ')}.`}
        </Notice>
      )}
      <StepsAtRisk workflows={workflows} />
      {mayMissForks && (
        <Notice tone="warn">
          There are too many later workflows to find every fork. A retry repeats the work of a fork.
        </Notice>
      )}
      <SecondCancellation alreadyCancelled={alreadyCancelled} />
      <MergedNotices notices={notices} />
    </>
  );
}

export function Omissions({ plan }: Props): VNode {
  const { hasMore, refused = [], leftOut = [], leftOutCancelled = [], immovable = [], unaffected = [] } = plan;
  const refusals = refused.map(({ name, id, reason }) => ({
    subject: id,
    // Without the id, equal refusals can be merged.
    text: `left out, because ${reason.replace(`workflow ${describeKey({ name, id })}`, 'the workflow')}.`,
  }));
  return (
    <>
      {hasMore && (
        <Notice tone="warn">More workflows match than are listed here. Repeat the action for the others.</Notice>
      )}
      {Object.entries(TEXTS_BY_REASON).map(([reason, texts]) => (
        <LeftOut key={reason} workflows={leftOut.filter((each) => each.reason === reason)} {...texts} />
      ))}
      {Object.entries(TEXTS_BY_OBSTACLE).map(([kind, texts]) => (
        <LeftOut key={kind} workflows={immovable.filter((each) => each.kind === kind)} {...texts} />
      ))}
      <LeftOut
        workflows={leftOutCancelled}
        cause="somebody stopped them or their children"
        advice="To revive one, retry it from its page."
      />
      <LeftOut workflows={unaffected} cause="the action does not apply to them" />
      <MergedNotices notices={refusals} />
    </>
  );
}

interface LeftOutProps {
  readonly workflows: readonly WorkflowKey[];
  readonly cause: string;
  readonly advice?: string | undefined;
}

function LeftOut({ workflows, cause, advice }: LeftOutProps): VNode | null {
  if (workflows.length === 0) return null;
  return (
    <Notice tone="warn">
      Left out because {cause}: {workflows.map(({ id }) => id).join(', ')}. {advice}
    </Notice>
  );
}
