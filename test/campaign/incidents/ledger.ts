// The outside services of a drill. They record each effect and deduplicate nothing, so a repeat is visible.
import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';

export interface Call {
  /** Such as `charge`. */
  readonly action: string;
  /** The order or message. */
  readonly id: string;
  /** Whatever else the caller has sent, such as an amount or an idempotency key. */
  readonly detail: string;
  readonly atMs: number;
}

/** `fails` answers 500 and `is-down` drops the connection. `hangs` takes effect when it ends, even if the caller has left. */
export type Trouble = 'fails' | 'is-down' | 'hangs';

interface Fault {
  readonly trouble: Trouble;
  readonly matches: (call: Call) => boolean;
  readonly hanging: (() => void)[];
}

export class Ledger {
  /** Every call that has arrived. */
  readonly attempts: Call[] = [];
  /** The calls that have taken effect. */
  readonly effects: Call[] = [];
  readonly #faults: Set<Fault> = new Set();
  readonly #server = createServer((request, response) => {
    const { action = '', id = '', detail = '' } = Object.fromEntries(new URL(request.url!, this.url).searchParams);
    if (request.method === 'GET') response.end(JSON.stringify(this.effectsOf(id)));
    else this.#answer({ action, id, detail, atMs: Date.now() }, response);
  });

  static async start(): Promise<Ledger> {
    const ledger = new Ledger();
    await once(ledger.#server.listen(0, '127.0.0.1'), 'listening');
    return ledger;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}/`;
  }

  /** The actions that have taken effect for an order or message, in order. */
  effectsOf(id: string): string[] {
    return this.effects.filter((call) => call.id === id).map(({ action }) => action);
  }

  attemptsOf(action: string, id: string): number {
    return this.attempts.filter((call) => call.action === action && call.id === id).length;
  }

  /**
   * @param ids the affected ids, or a pattern for them. By default, all are affected.
   * @returns a function that ends the trouble
   */
  disturb(action: string, trouble: Trouble, ids: readonly string[] | RegExp = /^/): () => void {
    const isAffected = (id: string) => (ids instanceof RegExp ? ids.test(id) : ids.includes(id));
    const fault: Fault = { trouble, matches: (call) => call.action === action && isAffected(call.id), hanging: [] };
    this.#faults.add(fault);
    return () => {
      this.#faults.delete(fault);
      for (const finish of fault.hanging.splice(0)) finish();
    };
  }

  stop(): void {
    this.#server.close().closeAllConnections();
  }

  #answer(call: Call, response: ServerResponse): void {
    this.attempts.push(call);
    const finish = () => {
      this.effects.push(call);
      response.end();
    };
    const fault = [...this.#faults].find(({ matches }) => matches(call));
    if (fault === undefined) finish();
    else if (fault.trouble === 'hangs') fault.hanging.push(finish);
    else if (fault.trouble === 'fails') response.writeHead(500).end();
    else response.destroy();
  }
}
