// Workflows whose behaviour differs between journal formats. Release 141e795 recorded format-1-histories.json from them.
import { once } from 'node:events';
import type { ExtendedFlow } from 'pulsework/workflow';

export const FORMAT_1_WORKFLOWS = {
  /** Waits for `go`. */
  async keys(flow: ExtendedFlow) {
    await flow.signal('go');
    return flow.step('charge', ({ idempotencyKey }) => idempotencyKey);
  },
  /** Was patched while it waited for `first`. */
  async patches(flow: ExtendedFlow) {
    const before = flow.patched('x');
    await flow.signal('first');
    const answers = [before, flow.patched('x'), flow.patched('y'), flow.patched('y')];
    await flow.signal('go');
    return answers;
  },
  /** The losing wait has consumed a signal. */
  async race(flow: ExtendedFlow) {
    let swallowed: unknown;
    await Promise.race([flow.signal('first').then((value) => (swallowed = value)), flow.sleep('remind', 1)]);
    await flow.signal('go');
    return swallowed;
  },
  /** The first step has failed because of its result. */
  async dates(flow: ExtendedFlow) {
    const first = await flow.step('first', () => new Date(1)).catch(() => 'failed');
    await flow.signal('go');
    return [first, await flow.step('second', () => new Date(2))];
  },
  /** Only the sleep has seen the cancellation, and the step has run again. */
  async rerun(flow: ExtendedFlow) {
    void flow.sleep('deadline', 60_000);
    const attempts = await flow.step('send', async ({ attempt, signal }) => {
      if (attempt === 1) await once(signal, 'abort');
      signal.throwIfAborted();
      return attempt;
    });
    await flow.signal('go');
    return attempts;
  },
  /** Was cancelled during the step, and then its worker crashed. */
  async billing(flow: ExtendedFlow) {
    await flow.step('bill', ({ attempt }) => (attempt === 1 ? new Promise(() => undefined) : 1));
    return flow.continueAsNew(null);
  },
};
