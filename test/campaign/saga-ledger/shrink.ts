// The stories that are one step simpler than a given one.
import {
  isSaga,
  type Answers,
  type Block,
  type Charge,
  type Order,
  type Runs,
  type Statement,
  type Story,
} from './story.js';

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
      for (const simpler of simplerCharges(statement)) yield [simpler];
      return;
    case 'ship':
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

function* simplerCharges(charge: Charge): Generator<Charge> {
  if (charge.route !== 'local') yield { ...charge, route: 'local' };
  yield* withoutOneField(charge, ['timeoutMs', 'onAbort']);
  for (const answers of simplerAnswers(charge.answers)) yield { ...charge, answers };
  for (const refundAnswers of simplerAnswers(charge.refundAnswers)) yield { ...charge, refundAnswers };
}

function simplerAnswers(answers: Answers): Iterable<Answers> {
  return withoutOneField(answers, ['delayMs', 'lost', 'isDeclined', 'isUnreachable']);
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
