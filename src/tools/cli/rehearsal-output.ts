// Prints the progress and the findings of a rehearsal.
import { pluralizeCount } from '../../core/base/pluralize.js';
import type { Rehearsal, RehearsalFinding, RehearsalProgress } from '../operations/rehearse/base/types.js';
import type { Output } from './output.js';

const BAR_WIDTH = 20;
const INDENT = ' '.repeat(10);

export function showRehearsalProgress(out: Output, { subject, done, total }: RehearsalProgress): void {
  const filled = Math.floor((BAR_WIDTH * Math.min(done, total)) / Math.max(1, total));
  const bar = '#'.repeat(filled).padEnd(BAR_WIDTH, '-');
  out.showProgress(`[${bar}] ${done.toLocaleString('en-US')}/${total.toLocaleString('en-US')} ${subject}`);
}

export function printFindings(out: Output, findings: readonly RehearsalFinding[]): void {
  for (const { status, check, message, count = 0, examples = [], fix, acceptName } of findings) {
    out.printLine(`${status.padEnd(INDENT.length)}${check}: ${message}`);
    const more = count > examples.length ? ` and ${(count - examples.length).toLocaleString('en-US')} more` : '';
    if (examples.length > 0) out.printLine(`${INDENT}ids: ${examples.join(', ')}${more}`);
    if (fix !== undefined) out.printLine(`${INDENT}fix: ${fix}`);
    if (acceptName !== undefined) out.printLine(`${INDENT}if this is intended: --accept ${acceptName}`);
  }
}

export function printRehearsal(out: Output, { ok, findings, checked, notChecked = [] }: Rehearsal): void {
  printFindings(out, findings);
  if (findings.length > 0) out.printLine();
  const { runs, completedRuns = 0, schedules, schemas, subscriptions, topics } = checked;
  out.printLine(
    `Checked ${pluralizeCount(runs, 'unfinished run')}, ${pluralizeCount(schedules, 'schedule')}, ${pluralizeCount(schemas, 'schema')} and ${pluralizeCount(subscriptions, 'subscription')}.`,
  );
  if (completedRuns > 0) {
    out.printLine(`Replayed ${pluralizeCount(completedRuns, 'completed run')} to see what awaits the unfinished ones.`);
  }
  for (const { handler, topic, waiting, hasMoreWaiting, recent } of topics.filter(
    (each) => each.waiting + each.recent > 0 || each.hasMoreWaiting,
  )) {
    out.printLine(
      `Decoded ${waiting.toLocaleString('en-US')} waiting and ${pluralizeCount(recent, 'recent message')} of ${topic} for "${handler}".${hasMoreWaiting ? ' More may be waiting.' : ''}`,
    );
  }
  if (ok) {
    out.printLine(
      findings.some(({ status }) => status === 'warning')
        ? 'These checks found no certain harm. Read the warnings before you deploy.'
        : 'These checks found no harm.',
    );
  } else if (findings.some(({ status }) => status === 'error')) out.printLine('This release is not safe to deploy.');
  else if (findings.some(({ status }) => status === 'unchecked')) {
    out.printLine('Some checks could not be made, so this release is not known to be safe.');
  } else out.printLine('This release has warnings. Remove their causes, or accept each one with --accept.');
  for (const subject of notChecked) out.printLine(`Not checked: ${subject}.`);
}
