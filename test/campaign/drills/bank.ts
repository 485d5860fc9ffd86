// An external service that deduplicates by key. No drill harms it, so it remembers everything.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';

export class Bank {
  /** The order or tick of each charge. */
  readonly subjectByKey: Map<string, string> = new Map();
  /** What the charges would have been with the `idempotencyKey` of each step. */
  readonly subjectByStepKey: Map<string, string> = new Map();
  /** Unlike `subjectByStepKey`, this keeps a key that another subject uses later. */
  readonly stepKeysBySubject: Map<string, Set<string>> = new Map();
  readonly #server = createServer((request, response) => {
    const call = new URL(request.url ?? '', this.url).searchParams;
    const subject = call.get('subject')!;
    const stepKey = call.get('idempotencyKey')!;
    this.subjectByKey.set(call.get('key')!, subject);
    this.subjectByStepKey.set(stepKey, subject);
    this.stepKeysBySubject.set(subject, new Set(this.stepKeysBySubject.get(subject)).add(stepKey));
    response.end();
  });

  static async start(): Promise<Bank> {
    const bank = new Bank();
    await once(bank.#server.listen(0, '127.0.0.1'), 'listening');
    return bank;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}/`;
  }

  stop(): void {
    this.#server.close().closeAllConnections();
  }
}

export async function callBank(url: string, call: Record<'subject' | 'key' | 'idempotencyKey', string>): Promise<void> {
  await (await fetch(`${url}?${new URLSearchParams(call).toString()}`, { method: 'POST' })).text();
}
