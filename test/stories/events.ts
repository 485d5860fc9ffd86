// The events that can interrupt any work in flight: `it.each(EVENTS)('... through %s', async (_, event) => ...)`.
import { days } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { outage } from './story.js';

type Event = [name: string, happen: (fleet: TestFleet) => Promise<unknown>];

export async function crashAll(fleet: TestFleet) {
  for (const worker of fleet.workers) worker.crash();
  await fleet.restart({ pauseMs: 0 });
}

export async function stayDown(fleet: TestFleet, ms: number) {
  await fleet.scale(0);
  await fleet.advanceBy(ms);
  await fleet.scale(3);
}

/** The events that can affect a handler without a store. */
export const HANDLER_EVENTS: Event[] = [
  ['a rolling restart', (fleet) => fleet.restart()],
  ['a shutdown that reaches its deadline', (fleet) => fleet.worker(1).stop({ deadlineMs: 100 })],
  ['a crash of all workers', crashAll],
  ['a broker outage', (fleet) => outage(fleet, fleet.isolateBroker())],
];

export const SHORT_EVENTS: Event[] = [
  ...HANDLER_EVENTS,
  ['a database outage', (fleet) => outage(fleet, fleet.isolateDatabase())],
];

export const EVENTS: Event[] = [...SHORT_EVENTS, ['a day without workers', (fleet) => stayDown(fleet, days(1))]];
