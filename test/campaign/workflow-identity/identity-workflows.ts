// The workflows of the campaign. `account` reads signals, and each one tells it what to do next.
import { poison, seconds, topic, type Clock } from 'pulsework';
import { defineWorkflow, type IdReusePolicy } from 'pulsework/workflow';
import { z } from 'zod';
import type { IdentityLedger, Message, RunState } from './identity-ledger.js';

export const TIMEOUT_MS = seconds(30);
export const COMPENSATION_MS = seconds(1);
/** With the event ids `more/1` and `1`, signals of these names must still be two signals. */
export const SIGNAL_NAMES = ['do', 'do/more'] as const;
export const jobs = topic<string>('jobs');

/** Passes the schema, although its stored form does not. */
export class Money {
  readonly cents = 1;
}

const Input = z.object({ token: z.string(), seen: z.array(z.string()), price: z.instanceof(Money).optional() });
const Question = z.string();

/** @param onChild receives the id of each child that waits for its signal */
export function identityWorkflows(
  idReuse: IdReusePolicy,
  ledger: IdentityLedger,
  clock: Clock,
  onChild: (id: string) => void,
) {
  const helper = defineWorkflow({
    name: 'helper',
    version: 1,
    input: Question,
    async run(flow, question) {
      await flow.step('announce', () => onChild(flow.id));
      await flow.signal('go');
      return question;
    },
  });
  const compensate = () => new Promise<void>((resolve) => void clock.setTimer(COMPENSATION_MS, resolve));
  const account = defineWorkflow({
    name: 'account',
    version: 1,
    input: Input,
    idReuse,
    timeoutMs: TIMEOUT_MS,
    // A timeout must end the run, even while it waits for a remote step.
    onStepExhausted: 'fail',
    async run(flow, { token, seen }): Promise<RunState> {
      const { id } = flow;
      if (seen.length === 0) {
        await flow.step('begin', () => void ledger.beginnings.push({ id, token, order: ledger.nextOrder() }));
      }
      await flow.step('hold', () => undefined, { compensate });
      for (;;) {
        const { value } = await flow.race({ one: flow.signal(SIGNAL_NAMES[0]), other: flow.signal(SIGNAL_NAMES[1]) });
        const { label, action } = value as Message;
        ledger.noteRead(id, { token, seen }, label);
        seen.push(label);
        const question = `${token}-${label}`;
        if (action === 'remote') ledger.noteAnswer(question, await flow.step('ask', { topic: jobs, input: question }));
        if (action === 'child') {
          const options = seen.length % 2 === 0 ? {} : { id: `${id}-${question}` };
          ledger.noteAnswer(question, await flow.child(helper, question, options));
        }
        if (action === 'fail') {
          await flow.step('check', () =>
            ledger.failedOnce.has(label) ? 'ok' : (ledger.failedOnce.add(label), poison('no')),
          );
        }
        if (action === 'continue') return flow.continueAsNew({ token, seen });
        if (action === 'complete') return { token, seen };
      }
    },
  });
  return [account, helper];
}
