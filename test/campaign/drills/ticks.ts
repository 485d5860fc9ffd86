// A schedule that reports each tick to the bank, and the check that every tick reported once.
import { seconds } from 'pulsework';
import { defineWorkflow, scheduledTime } from 'pulsework/workflow';
import { z } from 'zod';
import { callBank, type Bank } from './bank.js';
import { notOnce } from './problems.js';

const TICK_MS = seconds(5);

export function tickSchedule(bankUrl: string) {
  const workflow = defineWorkflow({
    name: 'report',
    version: 1,
    input: z.null(),
    async run(flow) {
      const subject = `tick-${scheduledTime(flow)?.getTime()}`;
      await flow.step('send', ({ idempotencyKey }) =>
        callBank(bankUrl, { subject, key: idempotencyKey, idempotencyKey }),
      );
    },
  });
  return { workflow, id: 'ticks', everyMs: TICK_MS, input: null, catchUp: 'all' } as const;
}

export function tickProblems(bank: Bank, untilMs: number): string[] {
  const ticks = [...bank.subjectByKey.values()].filter((subject) => subject.startsWith('tick-'));
  if (ticks.length === 0) return ['the schedule never ticked'];
  const firstMs = Math.min(...ticks.map((tick) => Number(tick.slice('tick-'.length))));
  const due = Array.from({ length: (untilMs - firstMs) / TICK_MS }, (_, at) => `tick-${firstMs + at * TICK_MS}`);
  return notOnce('ticks did not report once', due, ticks);
}
