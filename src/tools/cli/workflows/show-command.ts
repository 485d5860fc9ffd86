// `pulsework workflows show`: the timeline and the values of one run.
import type { Command } from 'commander';
import { redactText } from '../../../core/outcome/redaction.js';
import { hasEnded } from '../../../core/formats/workflow-journal.js';
import { toJson } from '../../operations/json-text.js';
import {
  MAX_CHILDREN_SHOWN,
  childrenToShow,
  findRelatedRuns,
  type RelatedRuns,
} from '../../operations/workflows/related-runs.js';
import { readStuckSteps } from '../../operations/workflows/forward-retry.js';
import { runDetailsOf } from '../../operations/workflows/run-details.js';
import { buildWorkflowSpans } from '../../operations/workflows/spans.js';
import type { WorkflowOperations } from '../../operations/workflows/workflow-operations.js';
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { workflowTimeline } from '../../../workflow/client/timeline.js';
import { hasOpenPause } from '../../../workflow/pauses/pauses.js';
import type { InboxItem } from '../../../workflow/storage/events/inbox-item.js';
import type { Cli } from '../cli.js';
import { openStoreOnlyWorkflowOperations } from './client.js';
import { describeQuestions } from './stuck-lines.js';

/** A run can have thousands of large results. */
const MAX_VALUE_LENGTH = 500;

export function addShowCommand(group: Command, cli: Cli): void {
  cli
    .addCommand(group, 'show <name> <id>', {
      description: 'Print the timeline, step results and unread signals of a workflow.',
      examples: ['pulsework workflows show checkout order-1'],
      connectsToBroker: false,
    })
    .action((name: string, id: string) => show(cli, name, id));
}

function describeRelatedRuns(related: RelatedRuns): string[] {
  const { queue, children = [], stuckDescendants = [], mayMissDescendants, forks = [] } = related;
  const hidden = children.length - MAX_CHILDREN_SHOWN;
  return [
    ...(queue === undefined
      ? []
      : [`queued: behind ${queue.limit}, with about ${queue.ahead.toLocaleString('en-US')} ahead`]),
    ...children.slice(0, MAX_CHILDREN_SHOWN).map(({ name, id }) => `child: ${name} ${JSON.stringify(id)}`),
    ...(hidden > 0 ? [`and ${hidden.toLocaleString('en-US')} more (--json has all children)`] : []),
    // Scripts read the `child:` lines, so each status has a line of its own.
    ...childrenToShow(children).flatMap(({ name, id, status }) =>
      status === undefined ? [] : `status of child ${name} ${JSON.stringify(id)}: ${status}`,
    ),
    ...stuckDescendants.map(({ name, id, status }) => `status of descendant ${name} ${JSON.stringify(id)}: ${status}`),
    ...(mayMissDescendants ? ['not all descendants were checked (use "workflows list" with --status)'] : []),
    ...forks.map(({ id, status }) => `fork: ${JSON.stringify(id)}, ${status}`),
  ];
}

/** The timeline has only the requests that the run has read. A run that is rolling back reads no cancellation. */
async function listStoredRequests(
  operations: WorkflowOperations,
  record: WorkflowRecord,
  inbox: readonly InboxItem[],
): Promise<string[]> {
  const hasCancellation = inbox.some(({ kind }) => kind === 'cancel');
  if (record.status === 'failed') {
    return hasCancellation || (await operations.hasLateCancellation(record)) ? ['cancel'] : [];
  }
  if (hasEnded(record.status)) return [];
  return [...(hasCancellation ? ['cancel'] : []), ...(hasOpenPause(inbox) ? ['pause'] : [])];
}

async function show(cli: Cli, name: string, id: string): Promise<void> {
  const operations = await openStoreOnlyWorkflowOperations(cli);
  const history = await operations.clientFor(name).history(name, id);
  const inbox = await operations.inboxOf(history.record);
  const details = runDetailsOf(history, inbox);
  const requests = await listStoredRequests(operations, history.record, inbox);
  const related = await findRelatedRuns(operations, history.record, buildWorkflowSpans(history));
  const waitingStarts = await operations.clientFor(name).waitingStartsOf(history.record);
  const stuck = await readStuckSteps(operations.clientFor(name), history);
  const { input, attributes, parent, result } = history.record;
  const printShortened = (label: string, subject: string, value: unknown): void => {
    const json = redactText(toJson(value), operations.redactRuleFor(name));
    const shown =
      json.length > MAX_VALUE_LENGTH ? `${json.slice(0, MAX_VALUE_LENGTH)}... (--json has all of it)` : json;
    cli.out.printLine(`${label} ${JSON.stringify(subject)}: ${shown}`);
  };
  cli.printResult(
    { ...history.record, ...details, ...related, ...(waitingStarts.length > 0 && { waitingStarts }) },
    () => {
      cli.out.printMultiline(`${workflowTimeline(history)}\n`);
      for (const line of describeQuestions(history.record, stuck)) {
        cli.out.printLine(redactText(line, operations.redactRuleFor(name)));
      }
      for (const request of requests) cli.out.printLine(`stored request: ${request}`);
      for (const line of describeRelatedRuns(related)) cli.out.printLine(line);
      for (const [label, value] of Object.entries({ input, attributes, parent, result })) {
        if (value !== undefined) cli.out.printLine(`${label}: ${toJson(value)}`);
      }
      for (const step of details.stepResults) printShortened('result of step', step.name, step.value);
      for (const signal of details.unreadSignals) printShortened('unread signal', signal.name, signal.payload);
      for (const start of waitingStarts) printShortened('waiting start of', id, start.input);
    },
  );
}
