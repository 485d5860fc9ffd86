// Steps that move money at a provider outside the product.
import { poison } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { define } from './fleet-tools.js';

interface Options {
  readonly seconds?: number;
  /** The number of the call that is declined, counted across runs. */
  readonly failsOn?: number;
  readonly onCancel?: 'finish' | 'stop';
}

type Steps = Pick<ExtendedFlow, 'step'>;

export class PayingShop {
  /** Such as `charge 1`, `refund charge 1` and `ship 1`. */
  readonly ledger: string[] = [];
  isFixed = false;
  readonly #pause: (ms: number) => Promise<void>;
  readonly #calls = new Map<string, number>();

  constructor(pause: (ms: number) => Promise<void> = async () => undefined) {
    this.#pause = pause;
  }

  readonly refund = (charge: unknown): void => void this.ledger.push(`refund ${String(charge)}`);

  pay(flow: Steps, name: string, options: Options = {}): Promise<string> {
    return flow.step(name, () => this.#call(name, options), { compensate: this.refund, onCancel: 'rerun' });
  }

  work(flow: Steps, name: string, options: Options = {}): Promise<string> {
    return flow.step(name, () => this.#call(name, options), { onCancel: options.onCancel });
  }

  /** A scope charges and ships. Until the fix, a bug between the two makes it refund the charge. */
  async fulfil(flow: Steps & Pick<ExtendedFlow, 'scope'>): Promise<string> {
    await this.pay(flow, 'reserve');
    try {
      return await flow.scope('fulfil', async () => {
        const charge = await this.pay(flow, 'charge');
        if (!this.isFixed) throw new Error('unknown country');
        await this.work(flow, 'ship');
        return charge;
      });
    } catch (error) {
      await this.work(flow, 'apologize');
      throw error;
    }
  }

  readonly order = define('order', (flow) => this.fulfil(flow));

  async #call(name: string, { seconds = 0, failsOn }: Options) {
    if (seconds > 0) await this.#pause(1_000 * seconds);
    const count = (this.#calls.get(name) ?? 0) + 1;
    this.#calls.set(name, count);
    if (count === failsOn) return poison('declined');
    this.ledger.push(`${name} ${count}`);
    return `${name} ${count}`;
  }
}
