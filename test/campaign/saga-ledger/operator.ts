// A truthful operator. It looks up only what a stuck run names, and gives any answer that the ledger bears out.
import type { WorkflowClient, WorkflowRecord } from 'pulsework/workflow';
import { stuckStepsOf, type StuckStep } from '../../../src/workflow/storage/runs/stuck-commands.js';
import { scattered } from '../../support/seeded.js';
import { isAccepted } from '../refused-retries.js';
import { effectsLeftBy } from './audit.js';
import { BY_HAND, type Ledger } from './ledger.js';

type Command = 'resume' | 'retry' | 'mark-done' | 'mark-failed';

export interface Answer {
  /** The run as the operator found it. */
  readonly record: WorkflowRecord;
  readonly openQuestions: readonly StuckStep[];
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
    const command = await this.#answerQuestion(history.record, question);
    this.answers.push({ record: history.record, openQuestions: questions, question, command });
  }

  async #answerQuestion(record: WorkflowRecord, question: StuckStep): Promise<Command> {
    const key = question.idempotencyKey ?? '';
    const send = (command: Command): Promise<Command> => this.#send(command, record, question);
    switch (question.kind) {
      case 'held-step':
        return send(this.#ledger.payments.has(key) ? 'resume' : this.#either('mark-failed', 'resume'));
      case 'failed-compensation':
        return send(this.#ledger.hasRefund(key) ? this.#either('mark-done', 'resume') : 'resume');
      case 'completed-child': {
        const child = await this.#client.history(question.child!.name, question.child!.id);
        this.#ledger.refund(effectsLeftBy(child.record), BY_HAND);
        return send('mark-done');
      }
      case 'unknown-effect': {
        if (question.forwardRetry === 'plain' && this.#random() < 0.5 && (await isAccepted(send('retry')))) {
          return 'retry';
        }
        const parcel = this.#ledger.parcels.get(key);
        if (parcel === undefined) return send('mark-failed');
        parcel.state = 'recalled';
        return send('mark-done');
      }
    }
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
