// Less common ways to write workflow code. Each line with a mistake names its rule, and every other line must pass.
import { workflowWith } from '../../../../support/fixtures/lint-cases.js';

const CLOCK = '// Reported by no-nondeterministic-call';
const SETTING = '// Reported by no-environment-read';
const SERVICE = '// Reported by no-service-call-outside-step';
const MUTATION = '// Reported by no-mutation-in-step';
const FLOATING = '// Reported by no-floating-operation';
const NESTED = '// Reported by no-flow-in-step';
const SWALLOWED = '// Reported by no-swallowed-cancellation';

/** Functions that each take `flow`, so that one cannot affect the verdict on another. */
const helpers = (...bodies: string[]): string =>
  [
    "import type { ExtendedFlow } from 'pulsework/workflow';",
    "import { db, key, log, ship } from './shop.js';",
    ...bodies.map((body, index) => `export async function helper${index}(flow: ExtendedFlow, order) {\n${body}\n}`),
  ].join('\n');

export const SYNTAX_CASES: Readonly<Record<string, string>> = {
  'ignores a file without workflows': 'export const now = () => performance.now();',

  'finds class expressions, and ignores static members and other decorators': `
    import { Signal, Workflow, defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
    import { bank, sealed } from './shop.js';
    export const Order = @sealed @Workflow('order') class {
      static startedMs = performance.now();
      static run() { return performance.now(); }
      static { performance.now(); }
      readonly createdMs = Date.now(); ${CLOCK}
      constructor() { new Date(); } ${CLOCK}
      unused() { return performance.now(); }
      @Signal('paid') paid() { performance.now(); } ${CLOCK}
      async run(flow = fallback) { flow.sleep('a', 1); } ${FLOATING}
    };
    defineWorkflow();
    defineWorkflow({ ...others, attributes: () => performance.now() });
    export const both = (flow: ExtendedFlow & { id: string }) => performance.now(); ${CLOCK}
    export const either = (flow: ExtendedFlow | undefined) => performance.now(); ${CLOCK}
    export const list = (flows: Array<ExtendedFlow>, count: number) => performance.now();`,

  'follows require, computed names and values that refer to themselves': helpers(
    `const timers = require('node:timers');
    timers.setTimeout(log); ${CLOCK}
    load('node:timers').setTimeout(log);
    require(name).setTimeout(log);
    performance['now'](); ${CLOCK}
    performance[now]();
    let node = order;
    node = node.next;
    node.visit();
    await node.save();
    const clock = order.isUtc ? performance : undefined;
    clock.now(); ${CLOCK}
    const random = order.random ?? Math.random;
    random(); ${CLOCK}
    let later;
    const notLater = later;
    log.clock = notLater;
    later.now();`,
  ),

  'follows bound, private and recursive functions': workflowWith(
    `await this.#pause(flow);
    this.#pause(flow); ${FLOATING}
    const bound = this.stamp.bind(this);
    bound();
    this.countDown(flow, 3); ${FLOATING}
    this.forever();
    try { await this.forever(); } catch {}
    log(this.age, this.notAGetter);
    this.#late();
    this.#early();
    await this.forever();`,
    `stamp() { return performance.now(); } ${CLOCK}
    async #pause(flow) { await flow.sleep('a', 1); }
    #late() { return performance.now(); } ${CLOCK}
    #early() { return 0; }
    #unused() { return performance.now(); }
    countDown(flow, n) { return n === 0 ? flow.sleep('a', 1) : this.countDown(flow, n - 1); }
    forever() { return this.forever(); }
    get age() { return performance.now(); } ${CLOCK}
    notAGetter() { return performance.now(); }`,
  ),

  'knows which callbacks are workflow code': helpers(
    `log(Date.now(), new Date(), Temporal.Now.instant());
    await flow.scope('a', () => performance.now()); ${CLOCK}
    await flow.condition('a', () => performance.now() > 0); ${CLOCK}
    flow.onSignal('a', () => performance.now()); ${CLOCK}
    flow.onUpdate('a', () => performance.now()); ${CLOCK}
    flow.onUpdate('b', log, { validate: () => performance.now() }); ${CLOCK}
    flow.query('a', () => performance.now());
    await new Promise(() => performance.now()); ${CLOCK}
    new Emitter(() => performance.now());
    Promise(() => performance.now());
    log(() => performance.now());
    await flow.map('a', order.lines, () => flow.uuid()); ${NESTED}
    await flow.child('a', () => flow.uuid(), { compensate: log });
    await flow.child('b', null, { compensate: () => flow.uuid() }); ${NESTED}
    await flow.signal('a', () => flow.uuid());
    await flow.step('a', () => log(() => flow.uuid())); ${NESTED}`,
  ),

  'follows a promise through expressions': helpers(
    `order.isLate ? flow.sleep('a', 1) : undefined; ${FLOATING}
    await (order.isLate ? flow.sleep('a', 1) : undefined);
    await (flow.signal('a') ? 1 : 2); ${FLOATING}
    const unused = flow.signal('a');
    for (const all = flow.signal('a'); ; ) await all;
    [flow.sleep('a', 1)]; ${FLOATING}
    Promise.all([flow.sleep('a', 1)]); ${FLOATING}
    order.lines.map((line) => flow.step('a', log)); ${FLOATING}
    await order.lines.flatMap((line) => flow.step('a', log)); ${FLOATING}
    const started = order.lines.map((line) => flow.step('a', log));
    await flow.all(started);
    await flow.all(order.lines.flatMap((line) => flow.step('a', log)));
    flow.map('a', order.lines, log).then(log); ${FLOATING}`,
    `for await (const row of db.rows()) log(row); ${SERVICE}
    for (const row of db.rows()) log(row);
    await order.lines.reduce(() => db.save());
    await (() => db.save())(); ${SERVICE}
    await db.sql\`select 1\`; ${SERVICE}
    await order.sql\`select 1\`;`,
    `const child = await flow.startChild('a', null);
    child.cancel(); ${FLOATING}
    child.toString();
    flow.handle('a', 'b').signal('c'); ${FLOATING}
    (await flow.step('a', log)).cancel();
    order.cancel();
    const viaImport = async () => { await ship(flow); };
    viaImport(); ${FLOATING}`,
  ),

  'knows services from other values': workflowWith(
    `await this.mailer.send(); ${SERVICE}
    await this.local.send();
    await this.made.send();
    await local();
    await ship(flow).then(log);
    const pending: Promise<void>[] = [];
    await limit(pending as Promise<void>[]);
    const send = () => this.bank.refund();
    log(send);
    await flow.step('a', () => this.bank.lines.push(1));
    log(this.bank.lines);
    return this.describe();`,
    `readonly mailer = inject(Mailer);
    readonly local = createQueue();
    readonly made = new Queue();
    describe() { return this.bank.name(); }`,
    'function local() {}',
  ),

  'finds every kind of write in a step': helpers(
    `const state = { a: 1, b: 1, c: 1, d: 1, e: 1, f: 1 };
    await flow.step('a', () => { delete state.a; }); ${MUTATION}
    await flow.step('a', () => { log(!state.b, typeof state.b); });
    await flow.step('a', () => { ({ c: state.c = 0 } = order); }); ${MUTATION}
    await flow.step('a', () => { const { d = state.d } = order; });
    await flow.step('a', () => { let e; e = state.e; });
    await flow.step('a', () => { log({ f: state.f }); ({ [state.f]: order } = log()); });
    await flow.step('a', () => { Object.assign({}, state); });
    await flow.step('a', () => { log[state] = 1; });
    return state;`,
    `const state = {};
    await flow.step('a', () => { state.a = 1; }); ${MUTATION}
    return state[key];`,
    `const client = new Client();
    const seen = new Set();
    await flow.step('a', () => client.add(1));
    await flow.step('a', () => seen.add(1)); ${MUTATION}
    return [client, seen];`,
    `await flow.step('a', async () => { const rows = await db.rows(); rows.push(1); let n = 0; n++; return [rows, n]; });`,
    `const lines = [];
    await flow.map('a', lines, (line, context) => { context.isDone = true; });
    await flow.step('a', (line) => { line.isDone = true; });
    await flow.step('a', () => log(lines, (line) => { line.isDone = true; }));
    await flow.map('a', lines, (line) => { line.isDone = true; }); ${MUTATION}
    await flow.map('a', load(), (line) => { line.isDone = true; });
    return lines;`,
  ),

  'knows which reads run again after a step': helpers(
    `let paid = false;
    flow.query('paid', () => paid);
    await flow.step('a', () => { paid = true; }); ${MUTATION}`,
    `let paid = false;
    await flow.step('a', log, { compensate: () => log(paid) });
    await flow.step('a', () => { paid = true; }); ${MUTATION}`,
    `let paid = false;
    flow.onSignal('a', () => log(paid));
    await flow.step('a', () => { paid = true; }); ${MUTATION}`,
    `let paid = false;
    await flow.all([flow.step('a', () => log(paid)),
      flow.step('a', () => { paid = true; })]); ${MUTATION}`,
    `for (const line of order.lines) {
      let paid = false;
      log(paid);
      await flow.step('a', () => { paid = true; });
    }`,
  ),

  'knows a field that one step writes and another reads': workflowWith(
    `await flow.step('a', () => { this.token = 1; }); ${MUTATION}
    await flow.step('a', () => log(this.token));
    await flow.map('a', this.lines, (line) => { line.isDone = true; }); ${MUTATION}
    return this.lines;`,
    'token = 0; lines = [];',
  ),

  'knows the ways to pass on a cancellation': helpers(
    `try { await flow.signal('a'); } catch (error) { switch (error.code) { case 'A': break; default: throw error; } }`,
    `try { await flow.signal('a'); } catch (error) { switch (order.mode) { case 'strict': throw error; } } ${SWALLOWED}`,
    `await flow.signal('a').catch((error) => (order.isStrict ? Promise.reject(error) : undefined)); ${SWALLOWED}`,
    `if (order.isLate) try { await flow.signal('a'); } catch (error) { throw error; }`,
    `const pass = (error) => { throw error; };
    try { await flow.signal('a'); } catch (error) { pass(error); }`,
    `const cancelQuietly = (error) => { log(error); };
    try { await flow.signal('a'); } catch (error) { cancelQuietly(error); } ${SWALLOWED}`,
    `const child = flow.handle('a', 'b');
    try { await flow.signal('a'); } catch { await child.cancel(); } ${SWALLOWED}`,
    `let failure;
    for (const line of order.lines) try { await flow.signal('a'); } catch (error) { failure = error; } ${SWALLOWED}
    throw failure;`,
    `let failure;
    try { await flow.signal('a'); } catch (error) { failure = error; } ${SWALLOWED}
    log(failure);`,
    `log('WORKFLOW_CANCELLED');
    try { await flow.signal('a'); } catch {} ${SWALLOWED}`,
    `try { await flow.signal('a'); } catch {}
    if (flow.cancelled.aborted) return;`,
    `try { await flow.signal('a'); } catch (error) { if (flow.cancelled.aborted) throw error; }
    try { await flow.signal('b'); } catch {} ${SWALLOWED}`,
  ),

  'knows which catches can receive a cancellation': helpers(
    `try { log(); } catch (error) { try { await flow.step('a', log); } catch {} throw error; }`,
    `try { log(); } catch (error) { try { await flow.step('a', log); } catch {} log(error); } ${SWALLOWED}`,
    `try { try { await flow.step('a', log); } catch {} } finally { log(); } ${SWALLOWED}`,
    `let pending;
    try { pending = flow.signal('a'); } catch {}
    await pending;`,
    `const pending = flow.signal('a');
    try { await pending; } catch {} ${SWALLOWED}`,
    `void flow.signal('a').catch(log).catch(() => undefined);`,
    `await flow.signal('a').then(() => 1);
    await flow.signal('a').then(() => { throw new Error(); }, () => 2); ${SWALLOWED}`,
    `await flow.scope('a', async () => { try { await flow.signal('a'); } catch {} }); ${SWALLOWED}`,
    `await flow.scope('a', log, { onCancel: 'finish' });
    try { await flow.signal('a'); } catch {} ${SWALLOWED}`,
    `await flow.step('a', async () => { try { await flow.signal('a'); } catch {} }); ${NESTED}`,
    `const read = () => flow.now();
    try { await read(flow); } catch {}`,
    `flow.onUpdate('a', async () => { try { await flow.signal('a'); } catch {} });`,
  ),

  'follows a setting through expressions, and lets a constructor keep one': workflowWith(
    `log(rates[process.env.REGION]); ${SETTING}
    log(IS_LIVE); ${SETTING}
    log(IS_LOCAL); ${SETTING}
    log(FEE); ${SETTING}
    log(ADDRESS); ${SETTING}
    log(IS_LARGE);`,
    '',
    `const IS_LIVE = limit && process.env.MODE === 'live';
    const IS_LOCAL = !process.env.HOST;
    const FEE = process.env.FREE ? 0 : 5;
    const ADDRESS = \`https://\${process.env.HOST}\`;
    const IS_LARGE = !limit || (db.size > 1 ? \`\${db.name}\` : 0);
    @Workflow('refund') class Refund {
      constructor() { this.url = process.env.URL; }
      async run(flow) { await flow.step('a', () => fetch(this.url)); }
    }`,
  ),

  'knows whose `this` a function has': workflowWith(
    `await this.pay();
    await flow.scope('a', async function () { await this.bank.check(); }.bind(order));
    const { bank } = order;
    await bank.check();
    this[order.zone] = performance;
    this[order.calendar].now();`,
    `pay = async () => { await this.bank.charge(); }; ${SERVICE}`,
    `const system = { start() { this.clock = performance; } };
    const fixed = { read(flow: ExtendedFlow) { return this.clock.now(); } };`,
  ),

  'allows awaiting local functions, own objects and objects that hold flow': `
    import { Workflow, type ExtendedFlow } from 'pulsework/workflow';
    const total = async (cents) => cents;
    let saga;
    @Workflow('order') class Checkout {
      constructor() { this.lock = new Lock(); }
      async run(flow) {
        await total(1);
        await this.lock.acquire();
        saga = new Saga(flow);
        await saga.compensate();
      }
    }
    class Steps {
      constructor(private readonly flow: ExtendedFlow) {}
      async wait() { await this.flow.sleep('a', await this.flow.now()); }
    }`,

  'follows a callback through a helper into its step': workflowWith(
    `const step = (work) => flow.step('a', work);
    await step(log);
    await step(() => flow.uuid()); ${NESTED}
    await this.map(flow, () => performance.now());
    await flow.step('a', () => flow.scope('b', () => performance.now())); ${NESTED}
    await limit(() => flow.sleep('a', order.dueMs - performance.now())); ${CLOCK}`,
    `map(flow, work) { return flow.step('a', work); }`,
    `function notify(flow: ExtendedFlow) { return fetch(flow.id); }
    export function announce(flow: ExtendedFlow) { return flow.step('a', () => notify(flow)); }`,
  ),

  'reports a promise that an argument tests, or that forEach drops through an object': helpers(
    `await flow.publish('a', flow.signal('a') ? 'yes' : 'no'); ${FLOATING}`,
    `const saga = new Saga(flow);
    order.lines.forEach(async (line) => { await saga.reserve(line); }); ${FLOATING}`,
  ),

  'allows a step to change an injected map, a client of the module and the rows of a service': workflowWith(
    `await flow.step('a', () => this.cache.set(1, 2));
    await flow.step('a', () => client.delete(1));
    await flow.step('a', () => db.update('lines', order.lines, (row) => { row.isDone = true; }));
    return [this.cache.size, client.name, order.lines];`,
    '@inject(Cache) cache = new Map();',
    'const client = await connect();',
  ),
};
