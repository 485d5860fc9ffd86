// The stories that are one step simpler than a given one.
import { isSaga, type Answers, type Block, type Order, type Runs, type Statement, type Story } from './story.js';

export function* simplerStories(story: Story): Generator<Story> {
  if (story.orders.length > 1) {
    for (const order of story.orders) yield { ...story, orders: [order] };
  }
  for (const events of withoutOne(story.events)) yield { ...story, events };
  for (const orders of withOneChanged(story.orders, simplerOrders)) yield { ...story, orders };
}

function* simplerOrders(order: Order): Generator<Order> {
  if (order.type !== 'order') yield { ...order, type: 'order' };
  yield* withoutOneField(order, ['cancelAtMs', 'outage']);
  for (const runs of simplerRuns(order.runs)) yield { ...order, runs };
}

function* simplerRuns(runs: Runs): Generator<Runs> {
  if (runs.length > 1) yield* withoutOne(runs);
  for (const simpler of withOneChanged(runs, simplerBlocks)) {
    if (simpler.every(isSaga)) yield simpler;
  }
}

function* simplerBlocks(block: Block): Generator<Block> {
  yield* withoutOne(block);
  for (const [index, statement] of block.entries()) {
    for (const replacement of replacementsOf(statement)) {
      yield [...block.slice(0, index), ...replacement, ...block.slice(index + 1)];
    }
  }
}

function* replacementsOf(statement: Statement): Generator<Block> {
  switch (statement.kind) {
    case 'charge':
      if (statement.route !== 'local') yield [{ ...statement, route: 'local' }];
      for (const simpler of withoutOneField(statement, ['timeoutMs', 'onAbort'])) yield [simpler];
      for (const answers of simplerAnswers(statement.answers)) yield [{ ...statement, answers }];
      for (const refundAnswers of simplerAnswers(statement.refundAnswers)) yield [{ ...statement, refundAnswers }];
      return;
    case 'ship':
      for (const simpler of withoutOneField(statement, ['onAbort'])) yield [simpler];
      for (const answers of simplerAnswers(statement.answers)) yield [{ ...statement, answers }];
      return;
    case 'parallel':
      yield* statement.branches;
      for (const branches of withOneChanged(statement.branches, simplerBlocks)) yield [{ ...statement, branches }];
      return;
    case 'scope':
      yield statement.body;
      for (const simpler of withoutOneField(statement, ['graceMs', 'raceMs'])) yield [simpler];
      for (const body of simplerBlocks(statement.body)) yield [{ ...statement, body }];
      return;
    case 'child':
      yield* statement.runs;
      for (const runs of simplerRuns(statement.runs)) yield [{ ...statement, runs }];
      return;
    case 'sleep':
    case 'fail':
      return;
  }
}

function simplerAnswers(answers: Answers): Iterable<Answers> {
  return withoutOneField(answers, ['delayMs', 'lost', 'isDeclined']);
}

function* withoutOneField<T extends object>(value: T, fields: readonly (keyof T)[]): Generator<T> {
  for (const field of fields) {
    if (value[field] !== undefined) yield { ...value, [field]: undefined };
  }
}

function* withoutOne<T>(items: readonly T[]): Generator<readonly T[]> {
  for (const index of items.keys()) yield items.filter((_, each) => each !== index);
}

function* withOneChanged<T>(items: readonly T[], changesOf: (item: T) => Iterable<T>): Generator<readonly T[]> {
  for (const [index, item] of items.entries()) {
    for (const changed of changesOf(item)) yield items.map((each, position) => (position === index ? changed : each));
  }
}
