// `ServiceOutage`, with the errors of the clients that this project installs. The `newest` campaign tries the others.
import { setImmediate } from 'node:timers/promises';
import axios from 'axios';
import { ConnectionFailure, ServiceOutage, causedBy } from 'pulsework';
import { Stripe } from 'stripe';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { coversClass } from '../../../../src/core/outcome/class-coverage.js';
import { CARD_DECLINED, stripeAt } from '../../../support/fixtures/stripe-client.js';
import { HttpService, errorOf, refusedFetch, stoppedService } from '../../../support/servers/http-service.js';

describe('ServiceOutage', () => {
  it('matches every ConnectionFailure, and the checks of rules know it', async () => {
    expect(await refusedFetch()).toBeInstanceOf(ServiceOutage);
    expect(new ConnectionFailure('down')).toBeInstanceOf(ServiceOutage);
    expect(coversClass(ServiceOutage, ConnectionFailure)).toBe(true);
    expect(coversClass(ConnectionFailure, ServiceOutage)).toBe(false);
  });

  it('matches its own instances, while a subclass matches only its instances', async () => {
    class BankDown extends ServiceOutage {}

    expect(new BankDown()).toBeInstanceOf(ServiceOutage);
    expect(new ServiceOutage('down')).not.toBeInstanceOf(ConnectionFailure);
    expect(await refusedFetch()).not.toBeInstanceOf(BankDown);
  });

  it("matches a client's error among the causes, and inside causedBy", async () => {
    const refusal = await errorOf(stripeAt(await stoppedService()).customers.list());

    expect(new Error('wrapped', { cause: new AggregateError([refusal]) })).toBeInstanceOf(ServiceOutage);
    expect(refusal).toBeInstanceOf(causedBy(ServiceOutage, '25006'));
  });

  it('matches a response of fetch that is cut short, but not a request with a wrong length', async () => {
    await using service = await HttpService.start();
    service.behaviour = 'cut last';
    const cut = await errorOf(fetch(service.url).then((response) => response.text()));
    const request = { method: 'PUT', body: 'A', headers: { 'content-length': '5' } };

    expect(cut).toBeInstanceOf(ServiceOutage);
    expect(cut).not.toBeInstanceOf(ConnectionFailure);
    expect(await errorOf(fetch(service.url, request))).not.toBeInstanceOf(ServiceOutage);
  });

  it("matches Prisma 8's lost connection, but not its closed client", () => {
    const notConnected = (message: string) => Object.assign(new Error(message), { code: 'DRIVER.NOT_CONNECTED' });

    expect(notConnected('Postgres connection is no longer usable.')).toBeInstanceOf(ServiceOutage);
    expect(notConnected('Postgres client is closed')).not.toBeInstanceOf(ServiceOutage);
  });

  it.each([400, 429, 500, 502, 503, 504])('matches the status %i only if it is 503', async (status) => {
    await using service = await HttpService.start();
    service.behaviour = status;

    const error = await errorOf(axios.get(service.url, { proxy: false }));

    expect(error instanceof ServiceOutage).toBe(status === 503);
  });

  it('does not match the timeout of a request', async () => {
    await using service = await HttpService.start();
    service.behaviour = 'hang';

    expect(await errorOf(axios.get(service.url, { proxy: false, timeout: 20 }))).not.toBeInstanceOf(ServiceOutage);
    expect(await errorOf(fetch(service.url, { signal: AbortSignal.timeout(20) }))).not.toBeInstanceOf(ServiceOutage);
  });

  it("does not match an application's error that resembles a client's", () => {
    const namesake = Object.assign(new Error('connection failed for this customer'), { name: 'ConnectionError' });

    expect(namesake).not.toBeInstanceOf(ServiceOutage);
    expect(new Error('LOADING dock 4 is closed')).not.toBeInstanceOf(ServiceOutage);
    expect(Object.assign(new Error('unknown order'), { status: [503] })).not.toBeInstanceOf(ServiceOutage);
  });

  it('reads on after a getter that throws, and tolerates cycles', () => {
    const get = (): never => {
      throw new Error('getter');
    };
    const unavailable = Object.defineProperties(new Error(), { status: { get }, statusCode: { value: 503 } });
    const cyclic = new Error('cyclic');
    Object.assign(cyclic, { original: cyclic, cause: cyclic });

    expect(unavailable).toBeInstanceOf(ServiceOutage);
    expect(cyclic).not.toBeInstanceOf(ServiceOutage);
  });

  it('leaves no unhandled rejection after a getter that returns a promise', async () => {
    const onUnhandled = vi.fn();
    process.on('unhandledRejection', onUnhandled);
    onTestFinished(() => void process.off('unhandledRejection', onUnhandled));
    const get = (): Promise<never> => Promise.reject(new Error('the request has no response'));

    expect(Object.defineProperty(new Error(), 'response', { get }) instanceof ServiceOutage).toBe(false);
    await setImmediate();

    expect(onUnhandled).not.toHaveBeenCalled();
  });

  it('does not start a lazy promise that an error carries', () => {
    const send = vi.fn(() => Promise.resolve());
    class LazyRequest extends Promise<void> {
      override catch = send;
    }
    const response = new LazyRequest(() => undefined);

    expect(Object.assign(new Error(), { response }) instanceof ServiceOutage).toBe(false);

    expect(send).not.toHaveBeenCalled();
  });
});

describe.each([
  { name: 'Node', httpClient: Stripe.createNodeHttpClient() },
  { name: 'fetch', httpClient: Stripe.createFetchHttpClient() },
])("Stripe's $name client", ({ httpClient }) => {
  it('reports a stopped server as a ServiceOutage, and not as a ConnectionFailure', async () => {
    const error = await errorOf(stripeAt(await stoppedService(), httpClient).customers.list());

    expect(error).toBeInstanceOf(ServiceOutage);
    expect(error).not.toBeInstanceOf(ConnectionFailure);
  });

  it.each(['close', 'cut', 'cut last', 503] as const)('reports %s as a ServiceOutage', async (behaviour) => {
    await using service = await HttpService.start();
    service.behaviour = behaviour;
    service.responseBody = JSON.stringify({ error: { type: 'api_error' } });

    expect(await errorOf(stripeAt(service, httpClient).customers.list())).toBeInstanceOf(ServiceOutage);
  });

  it('does not report a declined card, an invalid header or a slow request as a ServiceOutage', async () => {
    await using service = await HttpService.start();
    const { customers } = stripeAt(service, httpClient);
    service.behaviour = 402;
    service.responseBody = CARD_DECLINED;
    const declined = await errorOf(customers.create({}));
    const invalidHeader = await errorOf(customers.create({}, { idempotencyKey: 'order-Łódź' }));
    service.behaviour = 'hang';
    const slow = await errorOf(customers.list({}, { timeout: 20 }));

    expect(declined).toBeInstanceOf(Stripe.errors.StripeCardError);
    expect(invalidHeader).toBeInstanceOf(Stripe.errors.StripeConnectionError);
    expect(slow).toBeInstanceOf(Stripe.errors.StripeConnectionError);
    expect([declined, invalidHeader, slow].filter((error) => error instanceof ServiceOutage)).toEqual([]);
  });
});
