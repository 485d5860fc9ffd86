// Confirms a bulk action. The dialog lists every workflow that it changes.
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { Action, Dialog } from '../frame/actions.js';
import { plural } from '../frame/format.js';
import { Time } from '../frame/layout.js';
import { Table, type Column } from '../frame/table.js';
import { Consequences, Omissions } from './bulk-notices.js';
import { planBulkAction, type BulkPlan } from './bulk-preview.js';
import { AppliedFilters } from './filters.js';
import { StateBadge } from './labels.js';
import { ChoiceFields } from './rerun-controls.js';
import { useBulkRequest } from './use-bulk-request.js';

const TEXTS = {
  resume: {
    verb: 'Resume',
    none: 'Only stuck and blocked workflows are resumed.',
    effect: 'Each workflow continues where it stopped, with the same idempotency keys. None is restarted.',
    done: 'Resume requested for',
  },
  retry: {
    verb: 'Retry',
    none: 'Only failed workflows and waiting sagas are retried, unless you choose the status cancelled or terminated.',
    effect:
      'Failed and compensated steps run again. A step that may have had its effect keeps its idempotency key, and a waiting saga goes forward.',
    done: 'Retry requested for',
  },
  'retry-now': {
    verb: 'Run the waiting steps of',
    none: 'No step waits for its next attempt.',
    effect: 'Each failure counts as an attempt.',
    done: 'Ended the backoff of',
  },
  cancel: {
    verb: 'Cancel',
    none: 'Only unfinished workflows can be cancelled.',
    effect: 'Each workflow stops waiting, cancels its children and compensates its completed steps.',
    done: 'Cancellation requested for',
  },
};

const COLUMNS: readonly Column<BulkPlan['workflows'][number]>[] = [
  {
    header: 'Workflow',
    cell: ({ name, id, detail }) => (
      <>
        {id} <span class="muted">· {name}</span>
        <div class="muted">{detail}</div>
      </>
    ),
  },
  { header: 'Status', cell: ({ status }) => <StateBadge state={status} /> },
  { header: 'Started', cell: ({ createdMs }) => <Time ms={createdMs} /> },
];

interface Props {
  /** The answer to a refused retry replaces it with a new plan. */
  readonly firstPlan: BulkPlan;
  readonly onDone: () => void;
  readonly onClose: () => void;
}

export function BulkDialog({ firstPlan, onDone, onClose }: Props): VNode {
  const [plan, setPlan] = useState(firstPlan);
  const [choice, setChoice] = useState(firstPlan.choice);
  const [isPlanning, setPlanning] = useState(false);
  const { action, scope, workflows } = plan;
  const { verb, none, effect, done } = TEXTS[action];
  const targets = workflows.map(({ name, id, state, status, createdMs, run, delay }) => ({
    name,
    id,
    state,
    status,
    createdMs,
    run,
    delay,
  }));
  const request = useBulkRequest({
    path: `workflows/${action}-all`,
    fields: { ...plan.choice, filters: scope.filters },
    targets,
    done,
    onClose,
  });
  const isPlanStale =
    isPlanning || choice.from !== plan.choice.from || choice.keepFinished !== plan.choice.keepFinished;
  const planAgain = async (): Promise<void> => {
    setPlanning(true);
    await planBulkAction(action, scope, choice)
      .then(setPlan)
      .finally(() => setPlanning(false));
  };
  const refusals = refusalsOf(firstPlan);
  const label = `${verb} ${plural(workflows.length, 'workflow')}`;
  return (
    <Dialog
      title={workflows.length === 0 ? `No workflows to ${verb.toLowerCase()}` : `${label}?`}
      confirmLabel={label}
      kind={action === 'resume' || action === 'retry' ? 'primary' : 'danger'}
      disabled={workflows.length === 0 || isPlanStale}
      onConfirm={(_, post) => request.send(post).then(onDone)}
      onClose={request.close}
    >
      {scope.selected === undefined && <AppliedFilters filters={scope.filters} />}
      {workflows.length > 0 && <p>{effect}</p>}
      {!hasCandidates(plan) && <p>{none}</p>}
      <Consequences plan={plan} />
      <Omissions plan={plan} />
      {refusals.length > 0 && !request.hasBegun && (
        <>
          <ChoiceFields choice={choice} onChange={setChoice} refusals={refusals} from="optional" />
          <div>
            <Action label="Preview this choice" disabled={!isPlanStale} run={planAgain} />
          </div>
        </>
      )}
      {workflows.length > 0 && (
        <div class="workflow-selection">
          <Table
            label="Affected workflows"
            rows={workflows}
            rowKey={({ name, id }) => `${name}/${id}`}
            columns={COLUMNS}
          />
        </div>
      )}
      {request.hasBegun && <progress aria-label="Workflows done" value={request.answered} max={workflows.length} />}
    </Dialog>
  );
}

/** Whether any workflow has a status to which the action applies. */
function hasCandidates({
  workflows,
  refused = [],
  leftOut = [],
  leftOutCancelled = [],
  immovable = [],
}: BulkPlan): boolean {
  return [workflows, refused, leftOut, leftOutCancelled, immovable].some((list) => list.length > 0);
}

function refusalsOf({ refused = [] }: BulkPlan): string[] {
  return refused.map(({ reason }) => reason);
}
