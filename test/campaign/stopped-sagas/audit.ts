// Compares the provider's charges with what an operator can see of the runs.
import { isCommandEntry, readRunOrigin } from '../../../src/core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../src/ports/workflow/workflow-store.js';
import type { Charge, Payment } from './provider.js';

export interface ObservedRun extends Pick<WorkflowSnapshot, 'record' | 'journal'> {
  /** A retry has replaced the history, and has taken over its open work. */
  readonly isRetried: boolean;
}

export type Verdict = 'kept' | 'refunded' | 'named' | 'lost' | 'kept but refunded';

export function judgeCharge(charge: Charge, runs: readonly ObservedRun[]): Verdict {
  const own = runs.filter(({ record }) => {
    const { order = record.id, start } = record.input as Partial<Payment>;
    return order === charge.order && start === charge.start;
  });
  const isKept = own.some(
    ({ record: { name, status, result } }) =>
      name === 'order' && status === 'completed' && (result as string[]).includes(charge.key),
  );
  if (isKept) return charge.isRefunded ? 'kept but refunded' : 'kept';
  if (charge.isRefunded) return 'refunded';
  return own.some((run) => names(run, charge)) ? 'named' : 'lost';
}

function names(run: ObservedRun, charge: Charge): boolean {
  const { record, journal, isRetried } = run;
  if (!['stuck', 'failed', 'terminated'].includes(record.status)) return false;
  const commands = journal.filter(isCommandEntry);
  const ofStep = commands.filter(({ name }) => name === charge.step || name === 'pay');
  const has = (kind: string, at: number): boolean =>
    journal.some((entry) => entry.kind === kind && 'at' in entry && entry.at === at);
  const knowsKey = charge.key.endsWith(`@${record.seed}`) || JSON.stringify(journal).includes(charge.key);
  // A retry gives a new key to a step that has failed, or whose compensation has begun.
  if (record.status === 'failed' || isRetried) {
    return (
      knowsKey &&
      ofStep.some(({ command, name, at }) =>
        command === 'compensate' ? !has('completed', at) : name === charge.step && has('failed', at),
      )
    );
  }
  const inherited = readRunOrigin(journal)?.turns?.flatMap((turn) => turn.commands) ?? [];
  return knowsKey || [...commands, ...inherited].some(({ child }) => charge.key.startsWith(`pay/${child}/`));
}
