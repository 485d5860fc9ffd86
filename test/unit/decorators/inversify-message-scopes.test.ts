// A container that serves one message after another must never show one message's delivery or services to another.
import {
  Container,
  LazyServiceIdentifier,
  inject,
  injectable,
  named,
  optional,
  postConstruct,
  type ResolutionContext,
} from 'inversify';
import { success, type Delivery, type Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { DELIVERY, inversifyResolver } from 'pulsework/inversify';
import { testRuntime } from 'pulsework/testing';
import { beforeEach, describe, expect, it } from 'vitest';
import { closedAfterTest } from '../../support/closed-after-test.js';

type Kit = Awaited<ReturnType<typeof testRuntime>>;

let container: Container;
let instances: Billing[];
let disposed: string[];
let keptContexts: ResolutionContext[];
let planCount: number;
let whileConnecting: (connection: Connection) => Promise<void> | undefined;

@injectable()
class Session {
  constructor(@inject(DELIVERY) readonly delivery: Delivery<string>) {}
  [Symbol.dispose](): void {
    disposed.push(this.delivery.payload);
  }
}

@injectable()
class Connection {
  constructor(@inject(DELIVERY) readonly delivery: Delivery<string>) {}
  @postConstruct()
  connect(): Promise<void> | undefined {
    return whileConnecting(this);
  }
}

const PLAN_COUNTER = 'plan counter';
const IS_PLUGIN = Symbol.for('@inversifyjs/plugin/isPlugin');

/** Inversify looks up the bindings of each injected token for each plan. */
class PlanCounterPlugin {
  readonly [IS_PLUGIN] = true;

  constructor(_container: Container, { bindingService }: { bindingService: { get(token: unknown): unknown } }) {
    const get = bindingService.get.bind(bindingService);
    bindingService.get = (token) => {
      if (token === PLAN_COUNTER) planCount++;
      return get(token);
    };
  }

  load(): void {}
}

@Handler({ subscription: 'billing', redelivery: { maxDeliveries: 1 } })
class Billing {
  /** Inversify resolves properties after an asynchronous constructor argument has arrived. */
  @inject(Session) readonly session!: Session;
  @inject('bank') @optional() readonly bank: unknown;
  @inject('mailer') @named('fast') @optional() readonly mailer: unknown;
  @inject(PLAN_COUNTER) @optional() readonly planCounter: unknown;
  payload: unknown;

  constructor(@inject(Connection) readonly connection: Connection) {}

  @Subscribe('orders')
  charge({ payload }: Delivery): Outcome {
    this.payload = payload;
    instances.push(this);
    return success();
  }
}

beforeEach(() => {
  container = new Container();
  container.register(PlanCounterPlugin);
  container.bind(Session).toSelf().inRequestScope();
  container.bind(Connection).toSelf().inRequestScope();
  instances = [];
  disposed = [];
  keptContexts = [];
  planCount = 0;
  whileConnecting = () => undefined;
});

async function start(): Promise<Kit> {
  return closedAfterTest(await testRuntime({ handlers: [Billing], resolve: inversifyResolver(container) }));
}

async function handleInTurn(kit: Kit, ...payloads: string[]): Promise<void> {
  for (const payload of payloads) {
    await kit.publish('orders', payload);
    await kit.advanceBy(1);
  }
}

function payloadIn(context: ResolutionContext): string | undefined {
  return context.get<Delivery<string> | undefined>(DELIVERY, { optional: true })?.payload;
}

function keep<T>(context: ResolutionContext, value: T): T {
  keptContexts.push(context);
  return value;
}

function expectOwnServices(payloads: readonly string[]): void {
  expect(instances.map(({ payload }) => payload)).toEqual(payloads);
  expect(instances.map(({ session }) => session.delivery.payload)).toEqual(payloads);
  expect(instances.map(({ connection }) => connection.delivery.payload)).toEqual(payloads);
  expect(new Set(instances.map(({ session }) => session)).size).toBe(payloads.length);
}

describe('a message scope', () => {
  it.each<[string, () => unknown]>([
    ['classes', () => undefined],
    ['a constant', () => container.bind('bank').toConstantValue('bank')],
    ['an alias', () => container.bind('bank').toService(Session)],
    ['a resolved value', () => container.bind('bank').toResolvedValue((session: Session) => session, [Session])],
    [
      'an asynchronous singleton',
      () =>
        container
          .bind('bank')
          .toDynamicValue(async () => 'bank')
          .inSingletonScope(),
    ],
    ['a bound handler', () => container.bind(Billing).toSelf().inRequestScope()],
  ])('of %s is not planned again for later messages', async (_, bind) => {
    bind();
    const kit = await start();
    await handleInTurn(kit, 'a');
    expect(planCount).toBeGreaterThan(0);
    planCount = 0;
    await handleInTurn(kit, 'b', 'c');

    expect(planCount).toBe(0);
    expectOwnServices(['a', 'b', 'c']);
    expect(disposed).toEqual(['a', 'b', 'c']);
  });

  it('keeps its delivery while later messages overtake its asynchronous resolution', async () => {
    const connected = Promise.withResolvers<void>();
    whileConnecting = ({ delivery }) => (delivery.payload === 'slow' ? connected.promise : undefined);
    const kit = await start();
    await handleInTurn(kit, 'a', 'slow', 'b', 'c');
    connected.resolve();
    await handleInTurn(kit, 'd');

    expectOwnServices(['a', 'b', 'c', 'slow', 'd']);
    expect(disposed).toEqual(['a', 'b', 'c', 'slow', 'd']);
  });

  it('gives a service that is still under construction after a failure the delivery that failed', async () => {
    const connected = Promise.withResolvers<void>();
    const reports: Report[] = [];
    @injectable()
    class Report {
      @inject(Session) readonly session!: Session;
      constructor(@inject(Connection) readonly connection: Connection) {
        reports.push(this);
      }
    }
    @Handler({ subscription: 'reports' })
    class Reports {
      constructor(
        @inject(Report) readonly report: Report,
        @inject('check') readonly check: unknown,
      ) {}
      @Subscribe('orders')
      write(): Outcome {
        return success();
      }
    }
    const check = async ({ payload }: Delivery): Promise<void> => {
      if (payload === 'bad') throw new Error('declined');
    };
    container.bind(Report).toSelf();
    container.bind('check').toResolvedValue(check, [DELIVERY]);
    whileConnecting = ({ delivery }) => (delivery.payload === 'a' ? undefined : connected.promise);
    await using kit = await testRuntime({ handlers: [Reports], resolve: inversifyResolver(container) });
    await handleInTurn(kit, 'a', 'bad', 'b');
    connected.resolve();
    await kit.advanceBy(1);

    expect(reports.map(({ connection }) => connection.delivery.payload)).toEqual(['a', 'bad', 'b']);
    expect(reports.map(({ session }) => session.delivery.payload)).toEqual(['a', 'bad', 'b']);
  });

  it.each([
    { token: 'bank', injected: 'without a name' },
    { token: 'mailer', injected: 'by a name' },
  ] as const)('asks a constraint again for each message, if its service is injected $injected', async ({ token }) => {
    let tenant = 'old';
    for (const name of ['old', 'new']) {
      container
        .bind(token)
        .toConstantValue(name)
        .when(() => tenant === name);
    }
    const kit = await start();
    await handleInTurn(kit, 'a', 'b', 'c');
    tenant = 'new';
    await handleInTurn(kit, 'd', 'e');
    tenant = 'old';
    await handleInTurn(kit, 'f');

    expect(instances.map((each) => each[token])).toEqual(['old', 'old', 'old', 'new', 'new', 'old']);
  });

  it.each(['a constructor', 'a property', 'a resolved value'])(
    'asks a lazy identifier of %s again for each message',
    async (place) => {
      let tenant = 'old';
      const ofTenant = new LazyServiceIdentifier<string>(() => tenant);
      @injectable()
      class ByConstructor {
        constructor(@inject(ofTenant) readonly name: string) {}
      }
      @injectable()
      class ByProperty {
        @inject(ofTenant) readonly name!: string;
      }
      for (const name of ['old', 'new']) container.bind(name).toConstantValue(name);
      const bank = container.bind('bank');
      if (place === 'a resolved value') bank.toResolvedValue((name: string) => ({ name }), [ofTenant]);
      else bank.to(place === 'a constructor' ? ByConstructor : ByProperty);
      const kit = await start();
      await handleInTurn(kit, 'a', 'b', 'c');
      tenant = 'new';
      await handleInTurn(kit, 'd', 'e');

      expect(instances.map((each) => each.bank)).toMatchObject(
        ['old', 'old', 'old', 'new', 'new'].map((name) => ({ name })),
      );
    },
  );

  it('follows a rebind, and disposes a request-scoped service that was bound later', async () => {
    const kit = await start();
    await handleInTurn(kit, 'a');
    container.snapshot();
    container.bind('bank').toConstantValue('first');
    await handleInTurn(kit, 'b');
    container.rebind('bank').to(Session).inRequestScope();
    await handleInTurn(kit, 'c');
    container.restore();
    await handleInTurn(kit, 'd');

    expect(instances.map(({ bank }) => bank)).toEqual([undefined, 'first', expect.any(Session), undefined]);
    expect(disposed).toEqual(['a', 'b', 'c', 'c', 'd']);
  });

  it('fails while a binding is missing, and works again when it is back', async () => {
    const kit = await start();
    await handleInTurn(kit, 'a');
    container.unbind(Session);
    await handleInTurn(kit, 'b');
    container.bind(Session).toSelf().inRequestScope();
    await handleInTurn(kit, 'c');

    expectOwnServices(['a', 'c']);
  });

  it("runs a deactivation handler that was added later for each message's handler instance", async () => {
    const deactivated: unknown[] = [];
    const kit = await start();
    await handleInTurn(kit, 'a');
    container.onDeactivation(Billing, ({ payload }) => void deactivated.push(payload));
    await handleInTurn(kit, 'b', 'c');

    expect(deactivated).toEqual(['b', 'c']);
  });
});

describe('a context that user code keeps', () => {
  const keepers: readonly [string, () => unknown][] = [
    ['toDynamicValue', () => container.bind('bank').toDynamicValue((context) => keep(context, 'bank'))],
    ["a binding's activation handler", () => container.rebind(Session).toSelf().inRequestScope().onActivation(keep)],
    ["the container's activation handler", () => container.onActivation(Session, keep)],
    ['an activation handler of the handler class', () => container.onActivation(Billing, keep)],
    ['an activation handler of DELIVERY', () => container.onActivation(DELIVERY, keep)],
  ];
  const singletonKeepers: readonly [string, () => unknown][] = [
    [
      'a singleton',
      () =>
        container
          .bind('bank')
          .toDynamicValue((context) => keep(context, 'bank'))
          .inSingletonScope(),
    ],
    ['a factory', () => container.bind<() => void>('bank').toFactory((context) => keep(context, () => undefined))],
  ];

  /** Handles one more message, which the contexts that were kept before it must not show. */
  async function expectNoLeak(kit: Kit): Promise<void> {
    const contexts = keptContexts;
    const seen: unknown[] = [];
    keptContexts = [];
    whileConnecting = () => void seen.push(...contexts.map(payloadIn));
    await handleInTurn(kit, 'secret');

    expect(seen.length).toBeGreaterThan(0);
    expect(seen).not.toContain('secret');
    expect(instances.at(-1)?.session.delivery.payload).toBe('secret');
  }

  it.each(keepers)('in %s never shows a later message', async (_, bind) => {
    bind();
    const kit = await start();
    await handleInTurn(kit, 'a');
    await expectNoLeak(kit);
  });

  it.each([...keepers, ...singletonKeepers])(
    'in %s that is added later never shows a later message',
    async (_, bind) => {
      const kit = await start();
      await handleInTurn(kit, 'a');
      bind();
      await handleInTurn(kit, 'b');
      await expectNoLeak(kit);
    },
  );

  it('in an activation handler that is added during a resolution stays with that message', async () => {
    const connected = Promise.withResolvers<void>();
    whileConnecting = () => connected.promise;
    const kit = await start();
    await handleInTurn(kit, 'a');
    container.onActivation(Session, keep);
    connected.resolve();
    await kit.advanceBy(1);

    expect(keptContexts.map(payloadIn)).toEqual(['a']);
    await expectNoLeak(kit);
  });
});
