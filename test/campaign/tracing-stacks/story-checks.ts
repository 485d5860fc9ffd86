// Compares the spans, errors and log lines of the order story with what each order must leave behind.
import type { Collector } from './collector.js';
import type { LogLine, Story } from './order-story.js';
import type { Stack } from './stacks.js';

/** The topics' namespace is left out. */
const SPANS_OF_ORDER = {
  'send orders': 1,
  'process orders': 3,
  'send orders-billing-DLQ': 1,
  'send paid': 1,
  'process paid': 1,
  'step pack': 2,
};
const LINES_OF_ORDER = {
  'delivery will run again': 1,
  'delivery dead-lettered': 1,
  'delivery acknowledged': 1,
  shipping: 1,
  'workflow step failed': 2,
};
const ERRORS_OF_ORDER = { 'card declined': 1, 'out of stock': 1 };
const SPANS_OF_LAST = { 'send orders': 1, 'process orders': 1 };
const LINES_OF_LAST = { 'delivery left unacknowledged': 1 };
const ERRORS_OF_LAST = { 'the ledger is corrupt': 1 };

export function isAboutOrder(line: LogLine): boolean {
  return 'messageId' in line || ('workflow' in line && 'id' in line);
}

/** @returns one sentence for each violation */
export function checkStory({ traceByCustomer, log, idleSpans }: Story, received: Collector, stack: Stack): string[] {
  const violations = [...received.problems];
  const traceIds = new Set<unknown>(traceByCustomer.values());
  if (traceIds.size !== traceByCustomer.size) violations.push('two orders have the same trace');
  for (const { name } of idleSpans) violations.push(`the idle worker sent the span "${name}"`);
  violations.push(...checkLog(log, traceIds));
  for (const [customer, traceId] of traceByCustomer) {
    const isLast = customer === 'last';
    const compare = (kind: string, found: readonly unknown[], expected: Readonly<Record<string, number>>): void => {
      for (const [text, wanted] of Object.entries(expected)) {
        const count = found.filter((each) => String(each).endsWith(text)).length;
        if (count !== wanted) {
          violations.push(`an order's trace has the ${kind} "${text}" ${count} times, not ${wanted}`);
        }
      }
    };
    const spans = received.spans.filter((span) => traceId.endsWith(span.traceId));
    const names = spans.map(({ name }) => name.replace(/persistent:\/\/.*\//, ''));
    compare('span', names, isLast ? SPANS_OF_LAST : SPANS_OF_ORDER);
    if (!names.some((name) => name.startsWith('POST'))) violations.push("an order's trace lacks its request");
    const lines = log.filter((line) => line['trace_id'] === traceId);
    compare(
      'line',
      lines.map((line) => line['message']),
      isLast ? LINES_OF_LAST : LINES_OF_ORDER,
    );
    if (lines.some((line) => 'workflow' in line && line['id'] !== customer)) {
      violations.push("an order's trace has the line of another workflow");
    }
    if (stack.reportsErrors !== true) continue;
    const errors = received.errors.filter((error) => error.traceId === traceId);
    compare(
      'error',
      errors.map(({ message }) => message),
      isLast ? ERRORS_OF_LAST : ERRORS_OF_ORDER,
    );
    for (const { user, message } of errors) {
      if (user !== customer) violations.push(`the error "${message}" of ${customer} names the user ${user}`);
    }
  }
  const errorCount = stack.reportsErrors === true ? 2 * traceByCustomer.size - 1 : 0;
  if (received.errors.length !== errorCount) {
    violations.push(`${received.errors.length} errors arrived, not ${errorCount}`);
  }
  return [...new Set(violations)];
}

function checkLog(log: readonly LogLine[], traceIds: ReadonlySet<unknown>): string[] {
  const violations: string[] = [];
  for (const line of log) {
    const isComplaint = line['isBlocked'] === true || /telemetry|plugin hook/i.test(String(line['message']));
    if (isComplaint) violations.push(`logged: ${String(line['message'])}`);
    else if (isAboutOrder(line) && !traceIds.has(line['trace_id'])) {
      violations.push(`the line "${String(line['message'])}" lacks the trace of an order`);
    }
  }
  return violations;
}
