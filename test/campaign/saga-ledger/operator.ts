// A truthful operator. It looks up only what a stuck run names, and gives any answer that the ledger bears out.
import { PulseworkError } from 'pulsework';
import type { WorkflowClient, WorkflowHistory, WorkflowRecord } from 'pulsework/workflow';
import { stuckStepsOf, type StuckStep } from '../../../src/workflow/records/stuck-commands.js';
import { scattered } from '../../support/seeded.js';
import { BY_HAND, type Ledger, type Parcel } from './ledger.js';
import { CHILD_TYPE } from './story.js';
import type { PaymentIds } from './workflows.js';

type Command = 'resume' | 'retry' | 'mark-done' | 'mark-failed';

export interface Answer {
  /** The run as the operator found it. */
  readonly record: WorkflowRecord;
  readonly question: StuckStep;
  readonly command: Command;
}

export class Operator {
  readonly answers: Answer[] = [];
  readonly #client: WorkflowClient;
  readonly #ledger: Ledger;
  readonly #random: () => number;

  constructor(client: WorkflowClient, ledger: Ledger, seed: number) {
    this.#client = client;
    this.#ledger = ledger;
    this.#random = scattered(seed);
  }

  /** Answers one question of the run, if it is still stuck. */
  async answer({ name, id }: WorkflowRecord): Promise<void> {
    const history = await this.#client.history(name, id);
    const questions = stuckStepsOf(history);
    const question = questions[Math.floor(this.#random() * questions.length)];
    if (question === undefined) return;
    const command = await this.#answerQuestion(history, question);
    this.answers.push({ record: history.record, question, command });
  }

  async #answerQuestion(history: WorkflowHistory, question: StuckStep): Promise<Command> {
    const key = question.idempotencyKey ?? '';
    const send = (command: Command): Promise<Command> => this.#send(command, history.record, question);
    switch (question.kind) {
      case 'held-step':
        return send(this.#ledger.payments.has(key) ? 'resume' : this.#either('mark-failed', 'resume'));
      case 'failed-compensation':
        return send(this.#ledger.hasRefund(key) ? this.#either('mark-done', 'resume') : 'resume');
      case 'completed-child': {
        const child = await this.#client.describe(CHILD_TYPE, childIdOf(history, question)!);
        this.#ledger.refund(child!.result as PaymentIds, BY_HAND);
        return send('mark-done');
      }
      case 'unknown-effect': {
        const parcels = this.#parcelsOf(history, question);
        const prefersRetry = this.#random() < 0.6;
        if (prefersRetry && (await isAccepted(send('retry')))) return 'retry';
        for (const parcel of parcels) parcel.state = 'recalled';
        return send(parcels.length === 0 ? 'mark-failed' : 'mark-done');
      }
    }
  }

  /** A question about a child covers the steps of its descendants, whose ids contain its own. */
  #parcelsOf(history: WorkflowHistory, question: StuckStep): Parcel[] {
    const childId = childIdOf(history, question);
    const isInChild = ({ workflowId, state }: Parcel): boolean =>
      childId !== undefined && `${workflowId}/`.includes(`${childId}/`) && state === 'unknown';
    return [...this.#ledger.parcels.values()].filter((each) => each.key === question.idempotencyKey || isInChild(each));
  }

  async #send(command: Command, { name, id }: WorkflowRecord, { stepNumber }: StuckStep): Promise<Command> {
    if (command === 'resume') await this.#client.resume(name, id);
    else if (command === 'retry') await this.#client.retry(name, id);
    else if (command === 'mark-done') await this.#client.markDone(name, id, stepNumber);
    else await this.#client.markFailed(name, id, stepNumber);
    return command;
  }

  #either(first: Command, second: Command): Command {
    return this.#random() < 0.5 ? first : second;
  }
}

function childIdOf({ journal }: WorkflowHistory, { at }: StuckStep): string | undefined {
  const commandAt = (position: number | undefined) =>
    journal.filter((entry) => entry.kind === 'command').find((entry) => entry.at === position);
  const command = commandAt(at);
  return (commandAt(command?.undoes) ?? command)?.child;
}

/** `retry` rejects a run whose rollback has already undone something. */
async function isAccepted(call: Promise<unknown>): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (error) {
    if (error instanceof PulseworkError && error.code === 'ILLEGAL_STATE') return false;
    throw error;
  }
}
