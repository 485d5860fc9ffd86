import { expect, it } from 'vitest';
import { AcknowledgementTimes } from '../../../../src/handlers/state/acknowledgement-times.js';

const ENTRY = { ledgerId: 7, entryId: 20, partition: 1 };

it.each([{ ledgerId: 8 }, { entryId: 21 }, { entryId: 36 }, { partition: 2 }])(
  'two entries whose ids differ only in %o have separate acknowledgement times',
  (difference) => {
    const times = new AcknowledgementTimes();
    const other = { ...ENTRY, ...difference };

    times.set(ENTRY, 100);
    expect(times.get(other)).toBeUndefined();
    times.set(other, 200);

    expect([times.get(ENTRY), times.get(other), times.size]).toEqual([100, 200, 2]);
  },
);

it('AcknowledgementTimes returns undefined for the last stored entry after clear(), and can store that entry again', () => {
  const times = new AcknowledgementTimes();
  times.set(ENTRY, 100);

  times.clear();
  expect(times.get(ENTRY)).toBeUndefined();
  times.set(ENTRY, 200);
  times.get({ ...ENTRY, ledgerId: 8 });

  expect(times.get(ENTRY)).toBe(200);
});
