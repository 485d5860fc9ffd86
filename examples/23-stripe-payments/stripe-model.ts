// A model of the five Stripe routes that `StripeBank` calls, written from Stripe's documentation. It answers the real
// `stripe` client inside this process, so no request reaches a network.
import { days, type Clock } from 'pulsework';
import { Stripe } from 'stripe';

type Status = Stripe.PaymentIntent.Status;

/** What happens to a new payment. Both errors are stored for the request's key. */
export type ChargeResult = 'succeeded' | 'processing' | 'requires_action' | 'declined' | '500' | '500 after charging';

export interface ModelPayment {
  readonly id: string;
  readonly customer: string;
  readonly reference: string;
  readonly cents: number;
  status: Status;
  refundedCents: number;
}

interface ModelRefund {
  readonly id: string;
  readonly payment: ModelPayment;
  readonly cents: number;
  status: 'succeeded' | 'pending' | 'failed';
}

interface Answer {
  readonly status: number;
  readonly body: object;
}

interface StoredAnswer {
  readonly request: string;
  readonly answer: Answer;
  readonly expiresMs: number;
}

const DEFAULT_PAGE_SIZE = 10;

export class StripeModel {
  /** The newest comes first. */
  readonly payments: ModelPayment[] = [];
  /** The results of the next charges and refunds. Later ones succeed. */
  readonly nextCharges: ChargeResult[] = [];
  readonly nextRefunds: ('pending' | 'failed' | '500')[] = [];
  /** With `fails after a write`, the model executes one more POST, loses its answer, and is then down. */
  network: 'up' | 'down' | 'fails after a write' = 'up';
  readonly client: Stripe = new Stripe('sk_test_model', {
    protocol: 'http',
    host: '127.0.0.1',
    telemetry: false,
    maxNetworkRetries: 0,
    httpClient: Stripe.createFetchHttpClient(async (url: string | URL | Request, init?: RequestInit) =>
      this.#respond(new Request(url, init), typeof init?.body === 'string' ? init.body : ''),
    ),
  });
  readonly #refunds: ModelRefund[] = [];
  readonly #answerByKey: Map<string, StoredAnswer> = new Map();
  readonly #clock: Pick<Clock, 'now'>;

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock;
  }

  addPayment(customer: string, reference: string, cents: number, status: Status = 'succeeded'): ModelPayment {
    const payment = { id: `pi_${this.payments.length + 1}`, customer, reference, cents, status, refundedCents: 0 };
    this.payments.unshift(payment);
    return payment;
  }

  /** Ends the pending payments of a reference, as the customer's bank does. */
  settle(reference: string, result: 'succeeded' | 'failed'): void {
    for (const payment of this.payments) {
      const isPending = payment.status === 'processing' || payment.status === 'requires_action';
      if (payment.reference !== reference || !isPending) continue;
      payment.status = result === 'succeeded' ? 'succeeded' : 'requires_payment_method';
    }
  }

  /** Fails the refunds of a reference, as the customer's bank does for a closed account. */
  failRefunds(reference: string): void {
    for (const refund of this.#refunds) {
      if (refund.payment.reference !== reference || refund.status === 'failed') continue;
      refund.status = 'failed';
      refund.payment.refundedCents -= refund.cents;
    }
  }

  /** The cents that were paid for a reference, less refunds. */
  balanceOf(reference: string): number {
    return this.payments
      .filter((payment) => payment.reference === reference && payment.status === 'succeeded')
      .reduce((sum, { cents, refundedCents }) => sum + cents - refundedCents, 0);
  }

  #respond(request: Request, body: string): Response {
    if (this.network === 'down') throw new TypeError('fetch failed');
    const url = new URL(request.url);
    const key = request.headers.get('idempotency-key') ?? '';
    const answer = request.method === 'GET' ? this.#read(url) : this.#writeOncePerKey(key, url.pathname, body);
    if (request.method === 'POST' && this.network === 'fails after a write') {
      this.network = 'down';
      throw new TypeError('fetch failed');
    }
    return Response.json(answer.body, { status: answer.status });
  }

  #read({ pathname, searchParams }: URL): Answer {
    if (pathname === '/v1/payment_intents') return this.#listPayments(searchParams);
    const refund = this.#refunds.find(({ id }) => pathname === `/v1/refunds/${id}`);
    if (refund !== undefined) return { status: 200, body: toRefund(refund) };
    const payment = this.payments.find(({ id }) => pathname === `/v1/payment_intents/${id}`);
    if (payment === undefined) return failure(404, 'invalid_request_error', 'resource_missing');
    return { status: 200, body: toIntent(payment, searchParams.get('expand[0]') === 'latest_charge') };
  }

  #listPayments(query: URLSearchParams): Answer {
    const payments = this.payments.filter(({ customer }) => customer === query.get('customer'));
    const start = payments.findIndex(({ id }) => id === query.get('starting_after')) + 1;
    const end = start + Number(query.get('limit') ?? DEFAULT_PAGE_SIZE);
    const isExpanded = query.get('expand[0]') === 'data.latest_charge';
    const data = payments.slice(start, end).map((payment) => toIntent(payment, isExpanded));
    return { status: 200, body: { object: 'list', data, has_more: end < payments.length } };
  }

  /** For a day, a key gets its first answer, even if that was an error. */
  #writeOncePerKey(key: string, path: string, body: string): Answer {
    const request = `${path}?${body}`;
    const stored = this.#answerByKey.get(key);
    if (stored !== undefined && this.#clock.now() < stored.expiresMs) {
      return stored.request === request ? stored.answer : failure(400, 'idempotency_error', 'other_parameters');
    }
    const answer = this.#write(path, new URLSearchParams(body));
    this.#answerByKey.set(key, { request, answer, expiresMs: this.#clock.now() + days(1) });
    return answer;
  }

  #write(path: string, form: URLSearchParams): Answer {
    if (path === '/v1/payment_intents') return this.#charge(form);
    if (path === '/v1/refunds') return this.#refund(form);
    return failure(404, 'invalid_request_error', 'resource_missing');
  }

  #charge(form: URLSearchParams): Answer {
    const add = (status: Status): ModelPayment =>
      this.addPayment(
        form.get('customer') ?? '',
        form.get('metadata[reference]') ?? '',
        Number(form.get('amount')),
        status,
      );
    const result = this.nextCharges.shift() ?? 'succeeded';
    switch (result) {
      case '500':
        return failure(500, 'api_error', 'internal_error');
      case '500 after charging':
        add('succeeded');
        return failure(500, 'api_error', 'internal_error');
      case 'declined':
        add('requires_payment_method');
        return failure(402, 'card_error', 'card_declined');
      case 'succeeded':
      case 'processing':
      case 'requires_action':
        return { status: 200, body: toIntent(add(result), false) };
    }
  }

  #refund(form: URLSearchParams): Answer {
    const payment = this.payments.find(({ id }) => id === form.get('payment_intent'));
    if (payment?.status !== 'succeeded') return failure(400, 'invalid_request_error', 'charge_not_refundable');
    if (payment.refundedCents === payment.cents) {
      return failure(400, 'invalid_request_error', 'charge_already_refunded');
    }
    const status = this.nextRefunds.shift() ?? 'succeeded';
    if (status === '500') return failure(500, 'api_error', 'internal_error');
    const refund: ModelRefund = {
      id: `re_${this.#refunds.length + 1}`,
      payment,
      cents: payment.cents - payment.refundedCents,
      status,
    };
    this.#refunds.push(refund);
    if (status !== 'failed') payment.refundedCents += refund.cents;
    return { status: 200, body: toRefund(refund) };
  }
}

function toIntent({ id, status, reference, cents, refundedCents }: ModelPayment, isChargeExpanded: boolean): object {
  const charge = { id: `ch_${id}`, object: 'charge', refunded: refundedCents === cents };
  return {
    id,
    object: 'payment_intent',
    status,
    metadata: { reference },
    latest_charge: isChargeExpanded ? charge : charge.id,
  };
}

function toRefund({ id, status }: ModelRefund): object {
  return { id, object: 'refund', status };
}

function failure(status: number, type: string, code: string): Answer {
  return { status, body: { error: { type, code, message: code } } };
}
