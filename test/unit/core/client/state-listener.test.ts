import { describe, expect, it } from 'vitest';
import { StateListener } from '../../../../src/core/client/state-listener.js';

describe("a subscription's connection state listener (onState)", () => {
  it('receives the current states and later changes, and a replaced listener receives nothing more', () => {
    const listener = new StateListener<string>();
    const told: string[] = [];
    listener.notify('nobody hears it');
    listener.listen((state) => void told.push(`1 ${state}`), ['connected']);
    listener.notify('lost');
    listener.listen((state) => void told.push(`2 ${state}`), ['lost']);
    listener.notify('connected');
    expect(told).toEqual(['1 connected', '1 lost', '2 lost', '2 connected']);
  });

  it('must be a function', () => {
    const refused = { code: 'CONFIGURATION_INVALID', message: 'onState needs a function, got 5' };
    expect(() => new StateListener().listen(5 as never, [])).toThrow(expect.objectContaining(refused));
  });
});
