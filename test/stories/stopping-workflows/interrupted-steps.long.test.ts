// docs/guides/workflows/sagas.md: a cancellation or a deadline reaches a step that is halfway through its work.
import { PulseworkError, minutes, poison, seconds } from 'pulsework';
import type { FleetProcess, TestFleet } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow, type ExtendedStep } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { crashAll } from '../support/events.js';
import { running, startFleet } from '../support/story.js';

async function startOrder(run: (flow: ExtendedFlow, process: FleetProcess) => Promise<unknown>) {
  const fleet = await startFleet((process) =>
    running(defineWorkflow({ name: 'order', version: 1, input: z.null(), run: (flow) => run(flow, process) })),
  );
  await fleet.workflows.start('order', { id: 'A-1', input: null });
  return fleet;
}

describe('a step that reserves seats one by one, and reruns after a cancellation', () => {
  async function restartAll(fleet: TestFleet) {
    await Promise.all(fleet.workers.map((worker) => worker.stop({ deadlineMs: seconds(1) })));
    for (const worker of fleet.workers) await worker.restart();
  }

  it.each([
    ['its first attempt', () => Promise.resolve()],
    ['the attempt after a deploy', restartAll],
    ['the wait after a crash', crashAll],
  ])('releases every seat if the cancellation reaches %s', async (_, interrupt) => {
    const reserved = new Set<string>();
    const fleet = await startOrder((flow, { sleep }) => {
      async function reserveSeats({ signal, idempotencyKey }: ExtendedStep) {
        const seats: string[] = [];
        while (seats.length < 40) {
          signal.throwIfAborted();
          const seat = `${idempotencyKey}/${seats.length}`;
          await sleep(seconds(1));
          reserved.add(seat);
          seats.push(seat);
        }
        return seats;
      }
      const compensate = (seats: string[]) => seats.forEach((seat) => reserved.delete(seat));
      return flow.step('reserve', reserveSeats, { onCancel: 'rerun', compensate });
    });
    await fleet.advanceBy(seconds(20));
    await interrupt(fleet);
    expect(reserved.size).toBeGreaterThan(15);
    expect(reserved.size).toBeLessThan(40);

    await fleet.workflows.cancel('order', 'A-1');
    await fleet.advanceBy(minutes(3));

    expect((await fleet.workflows.describe('order', 'A-1'))?.status).toBe('cancelled');
    expect([...reserved]).toEqual([]);
  });
});

describe('a catch that rethrows everything except a failed step', () => {
  it.each([
    ['its step fails', 'completed', 1],
    ['its scope times out', 'failed', 0],
    ['the workflow is cancelled', 'cancelled', 0],
  ])('when %s, leaves the order %s with %i shipments', async (event, status, shipments) => {
    let shipped = 0;
    const fleet = await startOrder((flow, { sleep }) => {
      async function fulfil() {
        try {
          await flow.step('sms', ({ signal }) =>
            event === 'its step fails' ? poison('no number') : sleep(minutes(5), signal),
          );
        } catch (error) {
          if (!(error instanceof PulseworkError) || error.code !== 'WORKFLOW_STEP_FAILED') throw error;
        }
        await flow.step('ship', () => {
          shipped++;
        });
      }
      return flow.scope('fulfil', fulfil, { timeoutMs: minutes(1) });
    });
    await fleet.advanceBy(seconds(10));
    if (event === 'the workflow is cancelled') await fleet.workflows.cancel('order', 'A-1');
    await fleet.advanceBy(minutes(2));

    expect([(await fleet.workflows.describe('order', 'A-1'))?.status, shipped]).toEqual([status, shipments]);
  });
});
