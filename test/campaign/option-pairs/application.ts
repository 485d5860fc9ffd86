// Turns a row of option values into a config, in the function or the decorator style.
//
// The handler accepts the order "ok", fails "flaky" once, and fails "bad" until it is redriven. Everything that the
// application does ends in a message, so that a check needs only the broker, wherever the worker runs.
import 'reflect-metadata';
import { Container, decorate, inject, injectable } from 'inversify';
import * as pulsework from 'pulsework';
import { RuntimeRef, defer, defineHandler, hours, poison, retryAfter, skip, success, topic } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { inversifyResolver } from 'pulsework/inversify';
import type { PulseworkConfig } from 'pulsework/operations';
import { Workflow, WorkflowsRef, defineWorkflow, startOn, stepResult } from 'pulsework/workflow';
import type * as Workflows from 'pulsework/workflow';
import { UNSET, type Row } from './covering-array.js';
import { BankDown, BankError, Note, optionsAt, pluginsOf, textOfDelivery } from './samples.js';
import { testCodec } from '../../support/workflow/test-codec.js';

export type Style = 'function' | 'decorator';

export interface Application {
  readonly style: Style;
  readonly row: Row;
}

/** What the processes of one application share, or take from their entry point. */
export interface Surroundings {
  readonly workflowStore: () => Workflows.WorkflowStore;
  readonly idempotencyStore: pulsework.IdempotencyStore;
  readonly database: () => Database;
  /** The transport's clock. The test kit sets its own. */
  readonly clock: pulsework.Clock | undefined;
  readonly random: () => number;
  readonly privateKey: string;
  readonly onHook: (name: string) => void;
}

export interface Database {
  readonly outbox: pulsework.Outbox;
  readonly effects: pulsework.EffectStore<object>;
  /** Adds a message to the outbox, in a transaction of its own unless one is given. */
  add(message: pulsework.OutgoingMessage, transaction?: object): void;
}

export interface Text {
  readonly text: string;
}
type Order = pulsework.Delivery<Text>;
type Services = readonly [runtime: RuntimeRef, workflows: WorkflowsRef];

export const has = (row: Row, path: string): boolean => ![undefined, UNSET, 'false'].includes(row[path]);

/** The full name of a topic, worked out without the code under test. */
export function deployedName(row: Row, name: string): string {
  const namespace = has(row, 'runtime.namespace') ? row['runtime.namespace'] : 'public/default';
  return `persistent://${namespace}/${has(row, 'runtime.topics') ? 'eu-' : ''}${name}`;
}

export function topicsOf(row: Row) {
  const { partitions, ...options } = optionsAt(row, 'topic');
  const declare = (name: string) => topic<Text>(name, options);
  return {
    orders: declare('orders'),
    receipts: declare('receipts'),
    ledger: declare('ledger'),
    packing: declare('packing'),
  };
}

/** The trailing space disappears only if the topic publishes the validator's result. */
const note = (text: string): Text => ({ text: `${text} ` });

export function buildConfig({ style, row }: Application, surroundings: Surroundings): PulseworkConfig {
  const services: Services = [new RuntimeRef(), new WorkflowsRef()];
  const database = has(row, 'runtime.outbox') || has(row, 'handler.effects') ? surroundings.database() : undefined;
  const container = new Container();
  container.bind(RuntimeRef).toConstantValue(services[0]);
  container.bind(WorkflowsRef).toConstantValue(services[1]);
  const resolver = (path: string): pulsework.HandlerResolver | undefined => {
    if (!has(row, path)) return undefined;
    return row[path] === 'inversify' ? inversifyResolver(container) : (Class) => new Class(...services);
  };
  const when = <T>(path: string, value: T): T | undefined => (has(row, path) ? value : undefined);
  const { workflows, onStart, onStop, ...options } = optionsAt(row, 'runtime');
  const handlers = [billing({ style, row }, services, surroundings, database)];
  if (row['handler.onDeadLetter'] === 'block-key') handlers.push(operator(services[0]));
  if (has(row, 'step.remote')) handlers.push(packer(row));
  const className = has(row, 'class.name') ? 'Payments' : 'Billing';
  const names = handlers.map((each) => (typeof each === 'function' ? className : each.name));
  const storesOutputs = database !== undefined || has(row, 'handler.idempotent');
  return {
    // A stored message for an encrypted topic is refused without a codec.
    ...(storesOutputs && when('topic.producer.encryptWith', { workflowCodec: testCodec() })),
    ...options,
    handlers,
    only: when('runtime.only', workflows === undefined ? names : [...names, 'ship']),
    resolve: resolver('runtime.resolve'),
    outbox: when('runtime.outbox', database?.outbox),
    random: when('runtime.random', surroundings.random),
    clock: when('runtime.clock', surroundings.clock),
    connection: when('topic.producer.encryptWith', { encryptionKeys: { billing: surroundings.privateKey } }),
    workflows:
      workflows === undefined
        ? undefined
        : {
            ...(workflows as object),
            resolve: resolver('runtime.workflows.resolve'),
            store: surroundings.workflowStore(),
            definitions: [shipping({ style, row }, services)],
          },
    ...(row['runtime.resolve'] !== 'inversify' && { references: services }),
    ...when('runtime.onStart', { onStart: () => surroundings.onHook('onStart') }),
    ...when('runtime.onStop', { onStop: () => surroundings.onHook('onStop') }),
  };
}

/** Without a resolver, a class takes the services that its constructor defaults to. */
function declareInjection<Class extends object>(Class: Class): Class {
  decorate(injectable(), Class as never);
  for (const [at, service] of [RuntimeRef, WorkflowsRef].entries()) decorate(inject(service), Class as never, at);
  return Class;
}

function billing({ style, row }: Application, services: Services, surroundings: Surroundings, database?: Database) {
  const { orders, receipts, ledger } = topicsOf(row);
  const { source: form, outage, idempotent, effects, publishes, ...rest } = optionsAt(row, 'handler');
  const ttlMs = hours(1);
  const store = surroundings.idempotencyStore;
  const inbox =
    effects === undefined
      ? undefined
      : pulsework.effects({
          key: pulsework.brokerMessageKey,
          scope: 'billing',
          ...effects,
          store: database!.effects,
          ttlMs,
        });
  const isTopic = form === undefined || form === 'array';
  const sources = { array: [orders, topic('returns')], name: 'orders', pattern: { pattern: /(eu-)?orders/ } };
  const source = form === undefined ? orders : sources[form as keyof typeof sources];
  const options = {
    ...rest,
    ...(!isTopic && { payload: orders.schema, codec: orders.codec }),
    outage: outage && [{ ...outage, dependency: 'bank' }],
    idempotent:
      idempotent && pulsework.idempotent({ scope: 'billing', ...idempotent, key: textOfDelivery, store, ttlMs }),
    effects: inbox,
    publishes: publishes && [receipts, ledger],
  };
  const limitsAttempts = has(row, 'handler.redelivery.maxDeliveries') || has(row, 'runtime.redelivery.maxDeliveries');
  let isBankDown = has(row, 'handler.outage.errors');

  const isBad = ({ payload, properties }: Order) => payload.text === 'bad' && !('pulsework-redrives' in properties);

  function callBank(order: Order): void {
    if (order.payload.text === 'ok' && isBankDown) {
      isBankDown = false;
      throw new BankDown();
    }
    const isFlaky = order.payload.text === 'flaky' && order.attempt === 1;
    if (isFlaky || (isBad(order) && limitsAttempts)) throw new BankError('declined secret-1');
  }

  async function charge(order: Order, [runtime, workflows]: Services): Promise<pulsework.Outcome> {
    callBank(order);
    if (isBad(order)) return poison('declined secret-1');
    const id = order.payload.text;
    const facts = [`key ${String(order.key)}`, `attempt ${order.attempt}`];
    if (!has(row, 'handler.batch')) {
      facts.push(...(pluginsOf.get(order) ?? []));
      if (has(row, 'runtime.currentDelivery') && pulsework.currentDelivery() === order) facts.push('current');
    }
    await runtime.publisher(receipts).publish(note(`injected ${id}`), { key: id });
    if (has(row, 'runtime.workflows')) await ship(id, await workflows.get());
    if (has(row, 'runtime.outbox')) database!.add(ledger.message(note(`booked ${id}`)), inbox?.transaction(order));
    const charged = note(`charged ${id}: ${facts.join(', ')}`);
    if (inbox === undefined) return success(receipts.message(charged, { key: id }));
    await runtime.publisher(receipts).publish(charged, { key: id });
    return success();
  }

  async function ship(id: string, workflows: Workflows.Workflows): Promise<void> {
    const workflow = await workflows.start('ship', { id, input: { text: id } });
    if (id === 'ok' && has(row, 'workflow.updates')) await workflow.update('address', 'north');
    if (id === 'ok' && !has(row, 'workflow.limits')) await workflow.query('stage');
    await workflow.signal('packed', 'in a box');
  }

  const handle = async (input: Order | Order[], injected: Services) => {
    if (!Array.isArray(input)) return charge(input, injected);
    // A batch that throws runs again in halves, so it must throw before it has any effect.
    for (const order of input) callBank(order);
    const outcomes = new Map<Order, Awaited<ReturnType<typeof charge>>>();
    for (const order of input) outcomes.set(order, await charge(order, injected));
    return outcomes;
  };
  if (style === 'function') {
    const definition = { ...options, name: 'charge', source, subscription: 'billing' };
    return defineHandler({ ...definition, handle: (input: never) => handle(input, services) } as never);
  }

  // Every second option that `@Handler` accepts goes to the class, and the others go to the method.
  const entries = Object.entries(options).filter(([, value]) => value !== undefined);
  const onClass = entries.filter(
    ([name], at) => at % 2 === 0 && !['batch', 'payload', 'codec', 'when', 'whenProperty'].includes(name),
  );
  const onMethod = entries.filter((entry) => !onClass.includes(entry));
  const subscribe = Subscribe(source as string, Object.fromEntries(onMethod)) as MethodDecorator;

  @Handler({ subscription: 'billing', ...optionsAt(row, 'class'), ...Object.fromEntries(onClass) })
  class Billing {
    constructor(
      readonly runtime = services[0],
      readonly workflows = services[1],
    ) {}

    @subscribe
    charge(input: Order | Order[]) {
      return handle(input, [this.runtime, this.workflows]);
    }
  }
  return declareInjection(Billing);
}

function packer(row: Row) {
  return defineHandler({
    name: 'pack',
    source: topicsOf(row).packing,
    subscription: 'packer',
    handle: (request) => stepResult(request, `${request.payload.text} remotely`),
  });
}

/** Releases a blocked key, as an operator would after an alert. */
function operator(runtime: RuntimeRef) {
  return defineHandler({
    name: 'operator',
    source: 'alerts',
    subscription: 'operator',
    async handle({ payload }) {
      const running = await runtime.get();
      const subscription = running.subscription('billing', String(payload));
      const [blocked] = subscription.blockedKeys();
      if (blocked === undefined) return defer(20);
      subscription.skip(blocked.key);
      return success();
    },
  });
}

/** Retries a step, waits for a signal unless a trigger started it, and fails if its order is "flaky". */
function shipping({ style, row }: Application, services: Services) {
  const { orders, receipts, packing } = topicsOf(row);
  const { remote, ...policy } = optionsAt(row, 'step');
  const { triggers, publishes, ...declared } = optionsAt(row, 'workflow');
  const id = ({ payload }: Order) => (payload.text === 'ok' ? 'triggered' : skip('not ok'));
  const options = {
    ...declared,
    version: 1,
    input: Note,
    publishes: publishes && [receipts],
    triggers: triggers && [startOn(orders, { ...triggers, id })],
  };

  async function run(flow: Workflows.ExtendedFlow, { text }: Text, [runtime]: Services): Promise<string> {
    flow.query('stage', () => 'started');
    if (has(row, 'workflow.updates')) flow.onUpdate('address', (address) => address);
    const undo = async () => {
      await runtime.publisher(receipts).publish(note(`undone ${flow.id}`));
    };
    const attempt = await flow.step(
      'label',
      (step) => {
        if (step.attempt > 1) return step.attempt;
        if (has(row, 'step.redelivery.backoff')) throw new Error('printer secret-2');
        return retryAfter(10);
      },
      { ...policy, compensate: has(row, 'step.compensate') ? undo : undefined },
    );
    let packed: unknown = flow.id === 'triggered' ? 'unpacked' : await flow.signal('packed');
    if (remote !== undefined) {
      const { redelivery, timeoutMs } = policy as Workflows.StepPolicy;
      packed = await flow.step(
        'pack',
        { ...remote, topic: packing, input: { text: String(packed) } },
        { redelivery, timeoutMs },
      );
    }
    await flow.publish(receipts, note(`shipped ${flow.id}: ${text} ${String(packed)}, attempt ${attempt}`));
    if (text === 'flaky') throw flow.failure('lost');
    return 'shipped';
  }
  if (style === 'function') {
    return defineWorkflow({
      ...(options as { version: 1; input: typeof Note }),
      name: 'ship',
      run: (flow, input) => run(flow, input, services),
    });
  }

  @Workflow('ship', options as Workflows.WorkflowOptions<typeof Note>)
  class Shipping {
    constructor(
      readonly runtime = services[0],
      readonly workflows = services[1],
    ) {}

    run(flow: Workflows.ExtendedFlow, input: Text) {
      return run(flow, input, [this.runtime, this.workflows]);
    }
  }
  return declareInjection(Shipping);
}
