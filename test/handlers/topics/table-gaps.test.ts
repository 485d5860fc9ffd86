// A connected reader reports that the broker has deleted messages that the table had yet to read.
import { Runtime, minutes, table, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { expect, it, onTestFinished } from 'vitest';
import { FakeClock } from '../../../src/testing/faults/fake-clock.js';

it('a table warns of a second gap, and reports a lag until its delayed reload', async () => {
  const clock = new FakeClock();
  const transport = embedded({ clock });
  const openReader = transport.reader.bind(transport);
  let onResumed: ((topic: string, mayHaveGap: boolean) => void) | undefined;
  transport.reader = async (name, start, prefetch, options) => {
    const reader = await openReader(name, start, prefetch, options);
    if (start === 'latest') reader.onResumed = (report) => void (onResumed = report);
    return reader;
  };
  const lines: string[] = [];
  const log = (line: string) => void lines.push(line);
  const logger = { debug: () => undefined, info: log, warn: log, error: log };
  const prices = topic<number>('prices');
  const runtime = await Runtime.start({ transport, handlers: [], tables: [table(prices)], logger });
  onTestFinished(async () => {
    await runtime.close();
  });
  const count = (text: string) => lines.filter((line) => line.includes(text)).length;
  const reportGap = () => onResumed?.('prices', true);
  const stateAfter = async (ms: number) => {
    // The table measures its lag when a message arrives.
    await runtime.publisher(prices).publish(1, { key: 'tea' });
    await clock.advanceBy(ms);
    const { state, lagMs } = runtime.tableHealth()[0]!;
    return { state, lagMs, loads: count('table loaded'), warnings: count('table fell behind') };
  };

  reportGap();
  expect(await stateAfter(minutes(1))).toEqual({ state: 'current', lagMs: 0, loads: 2, warnings: 1 });
  reportGap();
  reportGap();
  expect(await stateAfter(minutes(2))).toEqual({ state: 'current', lagMs: minutes(2), loads: 2, warnings: 2 });
  expect(await stateAfter(minutes(8))).toEqual({ state: 'current', lagMs: 0, loads: 3, warnings: 2 });
});
