// Marks stuck steps as done or as failed: one step, all steps of a workflow, or those of many workflows. The dialog lists
// every step that it marks.
import type { ComponentChildren, VNode } from 'preact';
import { useState } from 'preact/hooks';
import type { MarkSelection } from '../../src/tools/operations/workflows/bulk-marks.js';
import { describeMark, nameStuckStep, warningsAboutMark } from '../../src/tools/operations/workflows/mark-texts.js';
import type { Mark } from '../../src/workflow/storage/runs/stuck-commands.js';
import { Action, Dialog } from '../frame/actions.js';
import { get, type Post } from '../frame/api.js';
import { formatCount, plural } from '../frame/format.js';
import { Notice } from '../frame/layout.js';
import type { Filters } from '../frame/search-form.js';
import { Table } from '../frame/table.js';
import { useBulkRequest } from './use-bulk-request.js';

const MAX_STEPS_SHOWN = 1_000;

interface Props {
  readonly label: string;
  readonly mark: Mark;
  /** The workflows are the matches of these searches. */
  readonly searches: readonly Readonly<Record<string, string>>[];
  /** Those of the list. A workflow that no longer matches them is skipped. */
  readonly filters?: Filters | undefined;
  /** Without it, the action covers all steps that accept the mark. */
  readonly stepNumber?: number | undefined;
  readonly onDone?: (() => void) | undefined;
  /** Shown at the top of the dialog. */
  readonly children?: ComponentChildren;
}

interface Pending extends MarkSelection {
  readonly choice: { readonly step: string | number } | { readonly allSteps: 'true' };
}

export function MarkAction({ label, mark, searches, filters, stepNumber, onDone, children }: Props): VNode {
  const [pending, setPending] = useState<Pending>();
  const open = async (): Promise<void> => {
    const choice = stepNumber === undefined ? ({ allSteps: 'true' } as const) : { step: stepNumber };
    const selections = await Promise.all(
      searches.map((search) => get<MarkSelection>(`workflows/mark-${mark}-selection`, { ...search, ...choice })),
    );
    setPending({
      choice,
      workflows: selections.flatMap(({ workflows }) => workflows),
      skipped: selections.flatMap(({ skipped }) => skipped),
      hasMore: selections.some(({ hasMore }) => hasMore),
    });
  };
  return (
    <>
      <Action label={label} kind="danger" run={open} />
      {pending && (
        <Confirmation
          mark={mark}
          filters={filters}
          pending={pending}
          onDone={onDone}
          onClose={() => setPending(undefined)}
        >
          {children}
        </Confirmation>
      )}
    </>
  );
}

interface ConfirmationProps extends Pick<Props, 'mark' | 'filters' | 'onDone' | 'children'> {
  readonly pending: Pending;
  readonly onClose: () => void;
}

function Confirmation({ mark, filters, pending, onDone, onClose, children }: ConfirmationProps): VNode {
  const { choice, workflows, skipped, hasMore } = pending;
  const targets = workflows.map(({ name, id, state }) => ({ name, id, state }));
  const request = useBulkRequest({
    path: `workflows/mark-${mark}-all`,
    fields: { ...choice, filters },
    targets,
    done: 'Marked the steps of',
    onClose,
  });
  const rows = workflows.flatMap(({ name, id, steps }) => steps.map((step) => ({ name, id, ...step })));
  const [only] = rows.length === 1 ? rows : [];
  const subject = only
    ? nameStuckStep(only)
    : `${plural(rows.length, 'step')} of ${plural(workflows.length, 'workflow')}`;
  const confirm = async (_: FormData, post: Post): Promise<void> => {
    await request.send(post);
    onDone?.();
  };
  return (
    <Dialog
      title={rows.length === 0 ? `No step can be marked as ${mark}` : `Mark ${subject} as ${mark}?`}
      confirmLabel={`Mark as ${mark}`}
      kind="danger"
      disabled={rows.length === 0}
      onConfirm={confirm}
      onClose={request.close}
    >
      {children}
      {rows.length > 0 && <p>{describeMark(mark, rows)}</p>}
      {hasMore && (
        <Notice tone="warn">More workflows match than are listed here. Repeat the action for the others.</Notice>
      )}
      {skipped[0] && <Notice tone="warn">{`Left out ${formatCount(skipped.length)}: ${skipped[0].reason}`}</Notice>}
      {warningsAboutMark(rows).map((warning) => (
        <Notice tone="warn">{warning}</Notice>
      ))}
      {rows.length > 0 && (
        <div class="workflow-selection">
          <Table
            label="Affected steps"
            rows={rows.slice(0, MAX_STEPS_SHOWN)}
            rowKey={({ name, id, stepNumber }) => `${name}/${id}/${stepNumber}`}
            columns={[
              { header: 'Workflow', cell: ({ id }) => id },
              { header: 'Step', cell: nameStuckStep },
              { header: 'Idempotency key', cell: ({ idempotencyKey }) => <span class="mono">{idempotencyKey}</span> },
            ]}
          />
        </div>
      )}
      {rows.length > MAX_STEPS_SHOWN && <p class="muted">and {formatCount(rows.length - MAX_STEPS_SHOWN)} more</p>}
      {request.hasBegun && <progress aria-label="Workflows done" value={request.answered} max={workflows.length} />}
    </Dialog>
  );
}
