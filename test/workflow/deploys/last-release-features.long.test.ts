// Streams, callbacks, batches, start options, pauses, large limits and config schedules work across a deploy between
// the last release and this one, in either direction and while both run. They also survive an upgrade from 1.9.0.
import { minutes, seconds } from 'pulsework';
import type { Workflows, WorkflowsOptions } from 'pulsework/workflow';
import { beforeEach, describe, expect, it } from 'vitest';
import { z } from 'zod';
import { endPause } from '../../compat/end-pause.js';
import { COMMIT_BY_VERSION, LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { current, twoReleases, type Release } from '../../support/workflow/two-releases.js';

const range = (length: number) => Array.from({ length }, (_, n) => n);
const job = { name: 'job', version: 1, input: z.any() };

beforeEach((context) => skipWithoutCommit(context, LAST_RELEASE));

describe.each([
  { name: 'an upgrade from 1.9.0', commit: COMMIT_BY_VERSION['1.9.0'], isRollback: false, keepsFirst: false },
  { name: 'an upgrade', commit: LAST_RELEASE, isRollback: false, keepsFirst: false },
  { name: 'a rollback', commit: LAST_RELEASE, isRollback: true, keepsFirst: false },
  { name: 'a halted upgrade', commit: LAST_RELEASE, isRollback: false, keepsFirst: true },
  { name: 'a halted rollback', commit: LAST_RELEASE, isRollback: true, keepsFirst: true },
])('through $name', ({ commit, isRollback, keepsFirst }) => {
  /** Starts a worker of the first release. `deploy` returns one of the other. */
  async function begin(
    define: (release: Release) => WorkflowsOptions['definitions'][number],
    options: Partial<WorkflowsOptions> = {},
  ) {
    const fleet = await twoReleases((release) => [define(release)], commit);
    const first = await fleet.addWorker(isRollback ? current : fleet.old, options);
    const within = async <T>(work: Promise<T>) => (await Promise.all([work, fleet.clock.advanceBy(seconds(20))]))[0];
    const deploy = async (): Promise<Workflows> => {
      await fleet.clock.advanceBy(seconds(5));
      const second = await fleet.addWorker(isRollback ? fleet.old : current, options);
      if (!keepsFirst) await first.stop();
      return second.workflows;
    };
    return { ...fleet, first: first.workflows, within, deploy };
  }

  it('a stream continues after its cursor', async () => {
    const { first, deploy, within } = await begin((release) =>
      release.defineWorkflow({
        ...job,
        streams: { out: z.string() },
        async run(flow) {
          flow.write('out', 'a');
          await flow.step('before', (step) => step.write('out', 'b'));
          await flow.signal('go');
          await flow.step('after', (step) => step.write('out', 'c'));
          flow.write('out', 'd');
        },
      }),
    );
    const read = async (workflows: Workflows, after?: string, count = Infinity) => {
      const events = [];
      for await (const event of workflows.handle('job', '1').stream('out', { after })) {
        if (events.push(event) === count) break;
      }
      return events;
    };
    await first.start('job', { id: '1', input: null });
    const [seen] = await within(read(first, undefined, 1));
    const second = await deploy();
    await second.signal('job', '1', 'go');

    expect(await within(read(second, seen!.cursor))).toMatchObject([{ value: 'b' }, { value: 'c' }, { value: 'd' }]);
  });

  it('a token takes one answer, and a batch keeps its signals', async () => {
    const tokens: string[] = [];
    const { first, deploy, within } = await begin((release) =>
      release.defineWorkflow({
        ...job,
        async run(flow) {
          const callbacks = [await flow.callback('early'), await flow.callback('late')];
          await flow.step('ask', () => tokens.push(...callbacks.map(({ token }) => token)));
          return flow.all([...callbacks.map(({ result }) => result), flow.collect('row', { maxItems: 2 })]);
        },
      }),
    );
    await within(first.start('job', { id: '1', input: null }));
    await within(first.resolve(tokens[0]!, 'first'));
    await first.signal('job', '1', 'row', 1, { eventId: 'one' });
    const second = await deploy();
    const outcomes = await within(Promise.all(tokens.map((token) => second.resolve(token, 'second'))));
    await second.signal('job', '1', 'row', 1, { eventId: 'one' });
    await second.signal('job', '1', 'row', 2);

    expect(outcomes).toEqual(['repeated', 'accepted']);
    expect(await within(second.handle('job', '1').result())).toEqual(['first', 'second', [1, 2]]);
  });

  it('delayed starts run on time, unless they are replaced', async () => {
    const effects: string[] = [];
    const { first, deploy, clock, minute } = await begin((release) =>
      release.defineWorkflow({
        ...job,
        idReuse: 'after-end',
        run: (flow, input): Promise<number> => flow.step('send', () => effects.push(`${String(input)} at ${minute()}`)),
      }),
    );
    const at = (count: number) => new Date(clock.now() + minutes(count));
    for (const id of ['kept', 'replaced']) await first.start('job', { id, input: id, startAt: at(2) });
    await (await deploy()).start('job', { id: 'replaced', input: 'next', startAt: at(3), ifRunning: 'replace' });
    await clock.advanceBy(minutes(5));

    expect(effects).toEqual(['kept at 2', 'next at 3']);
  });

  it('a paused workflow and a paused type wait until they are resumed', async () => {
    const ended: string[] = [];
    const { first, deploy, within, clock } = await begin((release) =>
      release.defineWorkflow({
        ...job,
        run: (flow) => flow.sleep('wait', minutes(1)).then(() => flow.step('end', () => ended.push(flow.id))),
      }),
    );
    for (const id of ['paused', 'other']) await first.start('job', { id, input: null });
    await within(first.pause('job', 'paused').then(() => first.pauseType('job')));
    const second = await deploy();
    await clock.advanceBy(minutes(2));
    expect(ended).toEqual([]);
    await within(second.resumeType('job'));
    expect(ended).toEqual(['other']);
    await within(endPause(second, 'job', 'paused'));

    expect(ended).toEqual(['other', 'paused']);
  });

  it('a step whose workflow id does not fit in a header keeps its idempotency key', async () => {
    const keys: string[] = [];
    const { first, deploy, within, clock } = await begin((release) =>
      release.defineWorkflow({
        ...job,
        run: (flow) =>
          flow.step('charge', ({ idempotencyKey }) =>
            keys.push(idempotencyKey) === 1 ? release.retryAfter(minutes(1)) : null,
          ),
      }),
    );
    await within(first.start('job', { id: 'Łódź', input: null }));
    await deploy();
    await clock.advanceBy(minutes(2));

    expect(keys).toEqual([expect.any(String), keys[0]]);
  });

  it('a limit with pages of holders and waiters stays exact', async () => {
    const begun: number[] = [];
    const { first, deploy, within } = await begin((release) =>
      release.defineWorkflow({
        ...job,
        limits: { concurrency: 20 },
        run: (flow) => flow.step('begin', () => begun.push(Number(flow.id))).then(() => flow.signal('go')),
      }),
    );
    await within(Promise.all(range(130).map((n) => first.start('job', { id: String(n), input: null }))));
    const second = await deploy();
    await within(Promise.all(range(15).map((n) => second.signal('job', String(n), 'go'))));

    expect(begun.toSorted((a, b) => a - b)).toEqual(range(35));
  });

  it('a schedule of the config ticks once per interval', async () => {
    const ticks: number[] = [];
    const { deploy, clock, minute } = await begin(
      (release) =>
        release.defineWorkflow({
          ...job,
          run: (flow): Promise<number> => flow.step('tick', () => ticks.push(minute())),
        }),
      { schedules: [{ workflow: 'job', id: 'regular', everyMs: minutes(1), input: null }] },
    );
    await clock.advanceBy(minutes(2));
    await deploy();
    await clock.advanceBy(minutes(3));

    expect(ticks).toEqual([1, 2, 3, 4, 5]);
  });
});
