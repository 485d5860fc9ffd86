// The text of explain() for several kinds of handlers. test/handlers/retries/explained-schedule.test.ts compares it
// with real behaviour.
import { describe, expect, it } from 'vitest';
import {
  ConfigurationError,
  brokerMessageKey,
  defineHandler,
  effects,
  explain,
  exponentialBackoff,
  fixedBackoff,
  idempotent,
  memoryIdempotencyStore,
  minutes,
  on,
  poison,
  seconds,
  steppedBackoff,
  success,
  topic,
  type HandlerExplanation,
  type HandlerOptions,
} from '../../../../src/index.js';
import { memoryAttemptStore, memoryOutbox } from '../../../../src/testing.js';
import { World } from '../../../support/fixtures/runtime-world.js';
import { outcomeOfEach } from '../../../support/outcome-of-each.js';

function explained(options: Partial<HandlerOptions> = {}): HandlerExplanation {
  const [handler] = explain([worker(options)]).handlers;
  if (handler === undefined) throw new Error('nothing was explained');
  return handler;
}

const jobs = { name: 'worker', source: topic('jobs'), subscription: 'workers' };

function worker(options: Partial<HandlerOptions> = {}) {
  return defineHandler({ ...jobs, ...options, handle: () => success() });
}

/** Lines of the text that belong to one of its names. */
function section(name: string, options: Partial<HandlerOptions> = {}): readonly string[] {
  const lines = explained(options).text.split('\n');
  const start = lines.findIndex((line) => line.startsWith(`  ${name} `));
  const rest = lines.slice(start + 1);
  const more = rest.findIndex((line) => /^ {2}\S/.test(line));
  return [lines[start]?.slice(name.length + 2) ?? '', ...rest.slice(0, more)].map((line) => line.trim());
}

describe('the explain() report on handler configuration', () => {
  it('says that a crash can break the order of a transactional handler only', () => {
    const ordered = { type: 'failover', ordering: 'partition' } as const;

    expect(explained({ ...ordered, transactional: true }).orderingPromise).toContain('a crash during a transaction');
    expect(explained(ordered).orderingPromise).not.toContain('crash');
  });

  it('describes a handler with default options', () => {
    expect(explain([worker()]).text).toMatchInlineSnapshot(`
      "worker
        from          persistent://public/default/jobs
        subscription  workers, shared, 16 runs at a time
        to            anywhere
        order         none: messages go to any process in any order
        errors        every error is retried
        redact        not set
        deliveries    10 at most, no handler timeout
        waits         after delivery 1: 1 s, delayed nack
                      after delivery 2: 2 s, delayed nack
                      after delivery 3: 4 s, delayed nack
                      after delivery 4: 8 s, delayed nack
                      after delivery 5: 16 s, delayed nack
                      after delivery 6: 32 s, delayed nack
                      after delivery 7: 1 min 4 s, delayed nack
                      after delivery 8: 2 min 8 s, delayed nack
                      after delivery 9: 4 min 16 s, delayed nack
        deferrals     a deferred message waits in memory
        deliverAt     the broker keeps a delayed message until it is due
        limit         40000 messages may wait for a retry or delay in this worker; at that limit, the subscription pauses
        last failure  the message is dead-lettered to persistent://public/default/jobs-workers-DLQ, where it is retained for subscription workers
                      a permanently rejected dead letter is retried, and the original stays unacknowledged
                      the last attempt ends at most 8 min 31 s and the time of 10 runs after the first delivery began, excluding deferrals, outages, pauses, queueing, and delays set by an outcome
        if the process crashes
          before the handler runs:
            the message is redelivered without using an attempt
          while the handler runs:
            the message is retried without counting the crash, so a message that crashes the worker causes a crash loop
          after an outgoing message was published, before the acknowledgement:
            the handler runs again and republishes its outgoing messages, each with the same pulsework-message-id
          during a delayed nack:
            the message is redelivered at once, skipping the remaining delay, and the broker has not counted the last failure
          while waiting in memory:
            the message is redelivered at once, skipping the remaining delay
          after its dead letter was published, before the acknowledgement:
            the message is redelivered; a second dead letter would have the same ORIGIN_MESSAGE_ID
          attempt number after the crash:
            taken from the redelivery count if another consumer is connected and the message is not batched, or else reset to 1"
    `);
  });

  it('describes a handler with a retry topic, timeouts and error rules', () => {
    const text = explained({
      type: 'key-shared',
      ordering: 'none',
      retryTopic: true,
      timeoutMs: seconds(30),
      abandonAfterMs: seconds(5),
      ackTimeoutMs: seconds(60),
      onError: [on(TypeError, poison)],
      outage: [{ dependency: 'the database', errors: [RangeError, SyntaxError] }, { dependency: 'the bank' }],
      publishes: [topic('done')],
      onDeadLetterRefused: { fallbackTopic: 'too-large' },
      redelivery: { maxDeliveries: 4, backoff: steppedBackoff([seconds(60), minutes(2)]) },
    }).text;

    expect(text).toMatchInlineSnapshot(`
      "worker
        from          persistent://public/default/jobs
        subscription  workers, key-shared, 16 runs at a time
        to            persistent://public/default/done
        order         none: messages of one key go to one process at a time, where up to 16 run at a time and later messages overtake a failed one
        errors        onError has rules for TypeError
                      the database is down: RangeError, SyntaxError
                      this handler pauses while another handler reports that the bank is down
                      every other error is retried
        redact        not set
        deliveries    4 at most, handler timeout 30 s, abandoned after another 5 s; the message is redelivered after an ack timeout of 1 min
        waits         after delivery 1: 1 min, sent to the retry topic
                      after deliveries 2 to 3: 2 min, sent to the retry topic
        deferrals     a deferred message waits in memory; if its delay exceeds 1 min, it is sent to persistent://public/default/jobs-workers-RETRY
        deliverAt     the broker keeps a delayed message until it is due
        limit         40000 messages may wait for a retry or delay in this worker; at that limit, the subscription pauses
        last failure  the message is dead-lettered to persistent://public/default/jobs-workers-DLQ, where it is retained for subscription workers
                      a permanently rejected dead letter goes to persistent://public/default/too-large
                      the last attempt ends at most 7 min 20 s after the first delivery began, excluding deferrals, outages, pauses, queueing, and delays set by an outcome
        if the process crashes
          before the handler runs:
            the message is redelivered without using an attempt
          while the handler runs:
            the message is retried without counting the crash, so a message that crashes the worker causes a crash loop
          after an outgoing message was published, before the acknowledgement:
            the handler runs again and republishes its outgoing messages, each with the same pulsework-message-id
          while waiting in memory:
            the message is redelivered at once, skipping the remaining delay
          after the message was copied to the retry topic, before the acknowledgement:
            the message is duplicated: the original is redelivered at once, and the copy runs when it is due
          while it waits in the retry letter topic:
            no effect: the broker stores the delay and the attempt count
          after its dead letter was published, before the acknowledgement:
            the message is redelivered; a second dead letter would have the same ORIGIN_MESSAGE_ID
          attempt number after the crash:
            read from the message if it came from the retry topic; otherwise taken from the redelivery count if another consumer is connected and the message is not batched, or else reset to 1"
    `);
  });

  it('says that an ordered handler runs messages in publish order and that a permanent failure blocks later ones', () => {
    const text = explained({
      type: 'failover',
      ordering: 'partition',
      onDeadLetter: 'block-key',
      publishes: [],
      redelivery: { maxDeliveries: 1 },
    }).text;

    expect(text).toMatchInlineSnapshot(`
      "worker
        from          persistent://public/default/jobs
        subscription  workers, failover, 1 run at a time
        to            nowhere
        order         messages of one partition run in publish order: each starts only after the previous one was acknowledged (a permanent failure blocks its partition until you release or skip it); other partitions are not blocked
        errors        every error is retried
        redact        not set
        deliveries    1 at most, no handler timeout
        waits         none: a message is delivered once
        deferrals     a deferred message waits in memory
        deliverAt     the worker keeps a delayed message in memory until it is due
        limit         40000 messages may wait for a retry or delay in this worker; at that limit, the subscription pauses
        last failure  the message stays unacknowledged and blocks its key until you call release() or skip(); after skip():
                      the message is dead-lettered to persistent://public/default/jobs-workers-DLQ, where it is retained for subscription workers
                      a permanently rejected dead letter is retried, and the original stays unacknowledged
                      the last attempt ends at most the time of 1 run after the first delivery began, excluding deferrals, outages, pauses, queueing, and delays set by an outcome
        if the process crashes
          before the handler runs:
            the message is redelivered without using an attempt
          while the handler runs:
            the message is retried without counting the crash, so a message that crashes the worker causes a crash loop
          after an outgoing message was published, before the acknowledgement:
            not applicable: the handler publishes nothing
          while waiting in memory:
            the message is redelivered at once, skipping the remaining delay
          while its key is blocked:
            the message is redelivered, followed by later messages with its key
          attempt number after the crash:
            reset to 1, because failures were only counted in memory"
    `);
  });

  it('joins several handlers with blank lines', () => {
    const second = { ...worker({ deadLetter: 'skip' }), name: 'second', subscription: 'others' };
    const { handlers, text } = explain([worker(), second]);

    expect(handlers.map(({ handler }) => handler)).toEqual(['worker', 'second']);
    expect(text).toBe(handlers.map((each) => each.text).join('\n\n'));
  });

  it('prints "same as <handler> above" when a handler\'s crash behaviour matches an earlier handler\'s', () => {
    const second = { ...worker(), name: 'second', subscription: 'others' };
    const third = { ...worker({ deadLetter: 'block' }), name: 'third', subscription: 'yet others' };
    const { handlers, text } = explain([worker(), second, third]);
    const [first, again, other] = handlers.map((each) => each.text);

    expect(again?.split('\n').slice(-3)).toEqual(first?.split('\n').slice(-3));
    const start = (again ?? '').indexOf('  if the process crashes');
    const shortened = `${(again ?? '').slice(0, start)}  if the process crashes: same as worker above`;
    expect(text).toBe([first, shortened, other].join('\n\n'));
  });
});

describe('a retry delay in the explain() report', () => {
  it('with jitter shows its minimum and maximum', () => {
    const backoff = exponentialBackoff({ minMs: 1_000, maxMs: 4_000, jitter: 'equal' });
    const { waits, worstCaseMs } = explained({ redelivery: { maxDeliveries: 4, backoff } });

    expect(waits.map(({ minMs, maxMs }) => [minMs, maxMs])).toEqual([
      [500, 1_000],
      [1_000, 2_000],
      [2_000, 4_000],
    ]);
    expect(worstCaseMs).toBe(7_000);
  });

  it('is shown as a range, marked "sent to the retry topic", when jitter and a retry topic are configured', () => {
    const backoff = exponentialBackoff({ minMs: minutes(20), maxMs: minutes(20), jitter: 'full' });

    expect(section('waits', { retryTopic: true, redelivery: { maxDeliveries: 2, backoff } })).toEqual([
      'after delivery 1: 0 ms to 19 min 59.999 s, sent to the retry topic',
    ]);
  });

  it('of 11 minutes comes with the advice to set retryTopic if none is configured', () => {
    const backoff = fixedBackoff(minutes(11));

    expect(section('waits', { redelivery: { maxDeliveries: 3, backoff } })).toEqual([
      'after deliveries 1 to 2: 11 min, delayed nack (consider "retryTopic" for a delay this long)',
    ]);
  });

  it('is shown as the default delay only for the attempt at which the custom backoff function throws', () => {
    const backoff = (redeliveries: number): number => {
      if (redeliveries === 1) throw new Error('no such step');
      return 5_000;
    };
    const { waits } = explained({ redelivery: { maxDeliveries: 4, backoff } });

    expect(waits.map(({ maxMs }) => maxMs)).toEqual([5_000, 2_000, 5_000]);
    expect(waits[1]?.policyFailure).toBe('the backoff threw on redelivery 1');
    expect(section('waits', { redelivery: { maxDeliveries: 4, backoff } })[1]).toBe(
      'after delivery 2: 2 s, delayed nack (default delay, because the policy failed: the backoff threw on redelivery 1)',
    );
  });

  it('is listed for at most 1,000 deliveries', () => {
    const { waits, worstCaseMs, text } = explained({ redelivery: { maxDeliveries: Number.MAX_SAFE_INTEGER } });

    expect([waits.length, worstCaseMs]).toEqual([1_000, undefined]);
    expect(text).toContain('the total time is not calculated for 9007199254740991 deliveries');
  });
});

describe('the explain() report of handler configuration', () => {
  it("applies the runtime's namespace, topic mapping and redelivery policy", () => {
    const options = {
      namespace: 'acme/prod',
      topics: (name: string) => `test-${name}`,
      redelivery: { maxDeliveries: 2 },
    };
    const [handler] = explain([worker({ publishes: [topic('done')] })], options).handlers;

    expect(handler).toMatchObject({
      from: ['persistent://acme/prod/test-jobs'],
      to: ['persistent://acme/prod/test-done'],
      deadLetters: ['persistent://acme/prod/test-jobs-workers-DLQ'],
      maxDeliveries: 2,
    });
  });

  it('describes a transactional handler and what a crash does to its transaction', () => {
    const [handler] = explain([
      worker({ publishes: [topic('done')], transactional: { timeoutMs: seconds(5), group: false } }),
    ]).handlers;

    expect(handler?.transactionTimeoutMs).toBe(5_000);
    expect(handler?.text).toContain('in one transaction with the acknowledgement (transaction timeout 5 s)');
    expect(handler?.crashes).toContainEqual({
      stage: 'during the transaction',
      consequence:
        'the transaction is atomic; if it did not commit, the message is retried when the transaction times out, after 5 s',
    });
  });

  it.each([
    { options: {}, groups: true, retried: 'every message of its group' },
    { options: { concurrency: 1 }, groups: undefined, retried: 'the message' },
    { options: { type: 'failover' }, groups: undefined, retried: 'the message' },
  ] as const)(
    'says whether a transactional handler with $options groups its commits',
    ({ options, groups, retried }) => {
      const handler = explained({ ...options, transactional: true });

      expect(handler.groupsTransactions).toBe(groups);
      expect(handler.text).toContain(`if it did not commit, ${retried} is retried`);
    },
  );

  it('says that a crash resets the attempt count of a transactional handler', () => {
    expect(explained({ transactional: true }).crashes.at(-1)).toEqual({
      stage: 'attempt number after the crash',
      consequence: 'reset to 1, because a transactional handler ignores the redelivery count',
    });
  });

  it.each([
    ['idempotent', idempotent({ key: () => 'key', scope: 'once', store: memoryIdempotencyStore(), ttlMs: minutes(1) })],
    ['effects', effects({ key: brokerMessageKey, scope: 'inbox', store: memoryOutbox().effects(), ttlMs: minutes(1) })],
  ])('says that a handler with "%s" does not run again after a crash that follows its publish', (name, guard) => {
    const { crashes } = explained({ [name]: guard });

    expect(crashes.find(({ stage }) => stage.startsWith('after an outgoing message'))?.consequence).toContain(
      'the handler does not run again',
    );
  });

  it.for([
    { maxMessages: 2, text: 'messages in their first attempt rerun together once' },
    { maxMessages: 1, text: 'interrupted messages are retried one at a time' },
  ])('says how an attempt store reruns batches of $maxMessages after a crash', ({ maxMessages, text }) => {
    const handler = defineHandler({ ...jobs, batch: { maxMessages }, handle: () => success() });

    const crashes = explain([handler], { attemptStore: memoryAttemptStore() }).handlers[0]?.crashes;

    expect(crashes?.find(({ stage }) => stage === 'while the handler runs')?.consequence).toContain(text);
  });

  it('says that an attempt store preserves attempt counts and retry times across a crash', () => {
    const consequences = (options = {}): string[] =>
      explain([worker()], options).handlers[0]?.crashes.map(({ consequence }) => consequence) ?? [];
    const changed = consequences({ attemptStore: memoryAttemptStore() }).filter((c, i) => c !== consequences()[i]);

    expect(changed).toMatchInlineSnapshot(`
      [
        "interrupted messages are retried one at a time, so only the message that causes the crash uses up attempts; after its last attempt, that message fails permanently with cause process-died",
        "the message is redelivered at once and waits until the retry time in the attempt store",
        "the message is redelivered at once and waits until the retry time in the attempt store",
        "continues from the attempt store",
      ]
    `);
  });

  it('is the same for a runtime as for its handlers', async () => {
    const world = new World();
    const handlers = [worker({ retryTopic: true })];
    const runtime = await world.start({ handlers });

    expect(explain(runtime)).toEqual(explain(handlers));
    await world.end();
  });

  it('fails with one error that lists every invalid handler', () => {
    const wrong = [worker({ ordering: 'key' }), worker({ retryTopic: true, type: 'exclusive' }), class Plain {}];

    expect(() => explain(wrong)).toThrow(/class Plain(.|\n)*ordering: key(.|\n)*retryTopic/);
  });

  it.each([
    [undefined, {}, /expected a runtime or an array of handlers, got undefined/],
    [[], { namespaces: 'a/b' }, /unknown option "namespaces", did you mean "namespace"\?/],
    [[], { namespace: 'acme', topics: 'x' }, /"namespace" must be(.|\n)*"topics" must be a function/],
    [[], null, /"options" must be an object/],
  ])('is rejected for the invalid arguments %j and %j', (handlers, options, reason) => {
    const explaining = (): unknown => explain(handlers as never, options as never);
    expect(explaining).toThrow(ConfigurationError);
    expect(explaining).toThrow(reason);
  });
});

describe('the explain() report for a batch handler', () => {
  const batch = { maxMessages: 5, maxWaitMs: 200 };

  it('states the batch size, the maximum wait and the number of concurrent batches', () => {
    const handler = defineHandler({
      ...jobs,
      batch,
      handle: (deliveries) => outcomeOfEach(deliveries, () => success()),
    });

    expect(explain([handler]).text).toContain(
      'workers, shared, 16 batches of up to 5 messages (each waits up to 200 ms to fill) at a time',
    );
  });
});
