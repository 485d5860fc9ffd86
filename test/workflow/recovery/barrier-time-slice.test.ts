// Runs keep their slots while they wait for barriers, so a busy worker must not fall behind on those.
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import { embedded } from '../../../src/embedded.js';
import { PulseworkError, minutes } from '../../../src/index.js';
import { startApplication } from '../../../src/operations.js';
import { FakeClock } from '../../../src/testing.js';
import { defineWorkflow, memoryWorkflowStore } from '../../../src/workflow.js';
import { eventTopic, type EventMessage } from '../../../src/workflow/events/event-message.js';
import {
  WAKE_UP_TIME,
  createBarrierEvent,
  createReceiptBarrier,
} from '../../../src/workflow/storage/events/barrier-event.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { SILENT_LOGGER } from '../../support/workflow/worker-parts.js';

const EVENT_COUNT = 200;
const job = defineWorkflow({ name: 'job', version: 1, input: z.null(), run: () => Promise.resolve() });
const signal = (id: string): EventMessage => ({ v: 1, id, kind: 'signal', name: 'paid', eventId: id });
const wakeUpOrSignal = (id: string): EventMessage =>
  Number(id) % 2 === 0 ? createBarrierEvent(id, WAKE_UP_TIME, id) : signal(id);

it('a worker spends up to 50 ms of a turn on barriers, and on wake-ups only after a store outage', async () => {
  const clock = new FakeClock();
  const now = clock.now.bind(clock);
  let spentMs = 0;
  vi.spyOn(clock, 'now').mockImplementation(() => now() + spentMs);
  let turnMs = 0;
  const turnsMs: number[] = [];
  const memory = memoryWorkflowStore();
  const store = storeWith(memory, {
    append(...call) {
      spentMs += 1;
      if (turnMs++ === 0) {
        process.nextTick(() => {
          turnsMs.push(turnMs);
          turnMs = 0;
        });
      }
      return memory.append(...call);
    },
  });
  const config = { logger: SILENT_LOGGER, workflows: { store, definitions: [job] } };
  const { runtime, workflows } = await startApplication(config, embedded({ clock }));
  onTestFinished(async () => {
    await runtime.close();
  });
  async function longestTurnMs(eventOf: (id: string) => EventMessage): Promise<number> {
    const publisher = runtime.publisher(eventTopic('job'));
    const sending = Array.from({ length: EVENT_COUNT }, (_, n) => publisher.publish(eventOf(`${n}`), { key: `${n}` }));
    await Promise.all([...sending, clock.advanceBy(1_000)]);
    return Math.max(...turnsMs.splice(0));
  }

  const withBarriersMs = await longestTurnMs((id) => createReceiptBarrier(id, id));
  const beforeOutageMs = await longestTurnMs(wakeUpOrSignal);
  vi.spyOn(memory, 'append').mockRejectedValueOnce(new PulseworkError('STORE_UNREACHABLE', 'the connection was reset'));
  await Promise.all([workflows?.signal('job', 'other', 'paid', null), clock.advanceBy(1_000)]);
  const withWakeUpsMs = await longestTurnMs(wakeUpOrSignal);
  const withSignalsMs = await longestTurnMs(signal);
  await clock.advanceBy(minutes(4));
  await Promise.all([workflows?.signal('job', 'later', 'paid', null), clock.advanceBy(1_000)]);
  const afterRecoveryMs = await longestTurnMs(wakeUpOrSignal);

  expect(withBarriersMs).toBeGreaterThanOrEqual(50);
  expect(withWakeUpsMs).toBeGreaterThanOrEqual(50);
  // The 16 handlers that have started may still finish.
  expect(withBarriersMs).toBeLessThanOrEqual(50 + 16);
  expect(withSignalsMs).toBeLessThanOrEqual(5 + 16);
  expect(beforeOutageMs).toBeLessThanOrEqual(5 + 16);
  expect(afterRecoveryMs).toBeLessThanOrEqual(5 + 16);
});
