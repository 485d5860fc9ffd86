// The payment provider, which the workers reach over HTTP through the service of docs/guides/workflows/payments.md.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { paymentService, type BankMethod, type PaymentService } from '../../stories/payments/payment-service.js';
import { ForgetfulBank } from '../../support/fakes/forgetful-bank.js';

export class Provider {
  readonly books = new ForgetfulBank(Date);
  readonly #server = createServer((request, response) => {
    const [method, ...args] = JSON.parse(decodeURIComponent(request.url!.slice(1))) as [BankMethod, ...unknown[]];
    const answer: unknown = Reflect.apply(this.books[method], this.books, args);
    response.end(JSON.stringify({ answer }));
  });

  static async start(): Promise<Provider> {
    const provider = new Provider();
    await once(provider.#server.listen(0, '127.0.0.1'), 'listening');
    return provider;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}/`;
  }

  stop(): void {
    this.#server.close().closeAllConnections();
  }
}

export function connectToProvider(url: string): PaymentService {
  return paymentService(async (...call) => {
    const response = await fetch(url + encodeURIComponent(JSON.stringify(call)), { method: 'POST' });
    return ((await response.json()) as { answer?: unknown }).answer;
  });
}
