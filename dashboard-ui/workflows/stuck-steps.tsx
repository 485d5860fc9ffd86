// The questions that a stuck workflow has for an operator, each with its answers.
import type { VNode } from 'preact';
import type { StuckFacts, WorkflowView } from '../../src/tools/dashboard/routes/workflow-views.js';
import { nameStuckStep } from '../../src/tools/operations/workflows/mark-texts.js';
import type { StuckStepSummary } from '../../src/tools/operations/workflows/marks.js';
import { KEEP_ORDER_LABEL, answersOf, type StuckAnswer } from '../../src/workflow/storage/runs/stuck-answers.js';
import { formatCount } from '../frame/format.js';
import { Card } from '../frame/layout.js';
import { Table } from '../frame/table.js';
import { MarkAction } from './mark-action.js';
import { ResumeAction } from './resume-action.js';
import { RetryAction } from './retry-dialog.js';

const QUESTION_BY_KIND: Readonly<Record<StuckStepSummary['kind'], string>> = {
  'held-step': 'Did it have its effect?',
  'unknown-effect': 'Did it have its effect? The saga waits for your answer.',
  'completed-child': 'Nothing undoes its work. Has somebody undone it by hand?',
  'failed-compensation': 'Has somebody done its work by hand?',
};

interface Props {
  readonly workflow: WorkflowView;
  readonly stuck: StuckFacts;
}

export function StuckSteps({ workflow, stuck: { steps, count, marks } }: Props): VNode {
  const { name, id } = workflow;
  const searches = [{ name, id }];
  // A rollback shows one such step at a time, although more may follow.
  const mayHaveMore = count > 1 || steps.some(({ kind }) => kind === 'completed-child' || kind === 'unknown-effect');
  return (
    <Card
      title="Waiting for an operator"
      flush
      note={count > steps.length && `${formatCount(steps.length)} of ${formatCount(count)} steps`}
      actions={
        <>
          <ResumeAction workflow={workflow} />
          {mayHaveMore &&
            marks.map((mark) => (
              <MarkAction key={mark} label={`Mark all steps as ${mark}`} mark={mark} searches={searches} />
            ))}
        </>
      }
    >
      <Table
        label="Stuck steps"
        rows={steps}
        rowKey={({ stepNumber }) => String(stepNumber)}
        columns={[
          {
            header: 'Step',
            cell: (step) => (
              <div class="stack">
                <strong>{nameStuckStep(step)}</strong>
                {step.idempotencyKey !== undefined && (
                  <div>
                    Idempotency key: <span class="mono">{step.idempotencyKey}</span>
                  </div>
                )}
                <div>{QUESTION_BY_KIND[step.kind]}</div>
                {answersOf(step).map((answer) => (
                  <div key={answer.label} class="row">
                    <AnswerButton workflow={workflow} step={step} answer={answer} />
                    <span class="muted">{answer.consequence}</span>
                  </div>
                ))}
              </div>
            ),
          },
        ]}
      />
    </Card>
  );
}

interface AnswerProps extends Pick<Props, 'workflow'> {
  readonly step: StuckStepSummary;
  readonly answer: StuckAnswer;
}

function AnswerButton({ workflow, step: { stepNumber }, answer: { action, label } }: AnswerProps): VNode {
  if (label === KEEP_ORDER_LABEL) return <RetryAction workflow={workflow} />;
  if (action === 'retry' || action === 'resume') return <ResumeAction workflow={workflow} label={label} />;
  const mark = action === 'mark-done' ? 'done' : 'failed';
  const searches = [{ name: workflow.name, id: workflow.id }];
  return <MarkAction label={label} mark={mark} searches={searches} stepNumber={stepNumber} />;
}
