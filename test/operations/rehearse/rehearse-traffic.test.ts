// The limits of the checks for topics that lose their producer or consumer. Each case lists all its findings.
import { defineHandler, seconds, skip, success, table, topic } from 'pulsework';
import { memoryOutbox, type FleetRelease } from 'pulsework/testing';
import { defineWorkflow, signalOn, startOn } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';
import { expectFindings, rehearsalOf, startFleet } from './verdicts.js';

const pages = topic<number>('pages');
const html = topic<number>('html');
const markup = topic<number>('markup');
const idle = (name: string, source: string, settings: object = {}) =>
  defineHandler({ name, subscription: name, source: topic(source), handle: () => success(), ...settings });
const rendering = (to: typeof html, settings: object = {}) =>
  idle('render', 'pages', { publishes: [to], handle: () => success(to.message(1)), ...settings });
const release = (handlers: ReturnType<typeof idle>[], more: object = {}) => ({
  handlers: [idle('audit', 'audits'), ...handlers],
  status: true,
  ...more,
});
const signalledBy = (source: typeof pages, signal: string) =>
  running(
    defineWorkflow({
      name: 'site',
      version: 1,
      input: z.null(),
      triggers: [signalOn(source, { signal, id: () => skip('ignored') })],
      run: async () => undefined,
    }),
  );
const publishingWorkflow = (to: typeof html, publishes: (typeof html)[] = [to]) =>
  running(
    defineWorkflow({
      name: 'site',
      version: 1,
      input: z.number(),
      publishes,
      triggers: [startOn(pages, { id: () => 'a' })],
      run: (flow) => flow.publish(to, 1),
    }),
  );
const unreported = { status: false };
const outbox = { outbox: memoryOutbox() };
const UNCONSUMED = /^warning: no handler would consume subscription/;

interface Deploy {
  readonly before: FleetRelease;
  readonly after: FleetRelease;
  readonly findings: readonly RegExp[];
}

test.each(
  Object.entries<Deploy>({
    'a producer moves to another topic, and declares an internal one too': {
      before: release([rendering(html)]),
      after: release([rendering(markup, { publishes: [markup, topic('markup-DLQ')] })]),
      findings: [/html has recent messages from handler "render", .* would publish to \S+markup$/],
    },
    'a producer leaves an internal topic': {
      before: release([rendering(topic('html-DLQ'))]),
      after: release([rendering(markup)]),
      findings: [],
    },
    'a producer no longer declares its topics': {
      before: release([rendering(html)]),
      after: release([rendering(markup, { publishes: undefined })]),
      findings: [],
    },
    'a handler is renamed beside another one that publishes': {
      before: release([rendering(html), idle('index', 'pages')]),
      after: release([rendering(html), idle('search', 'pages', { subscription: 'index' })]),
      findings: [/^info: renaming "index" to "search" .* no recent one was found$/],
    },
    'a handler that publishes is renamed': {
      before: release([rendering(html)]),
      after: release([rendering(html, { name: 'draw' })]),
      findings: [/^warning: .*"render".*"draw"/],
    },
    'a producer gives up one of its topics': {
      before: release([rendering(html, { publishes: [html, markup] })]),
      after: release([rendering(markup)]),
      findings: [/html has recent messages from handler "render", .* would publish to \S+markup$/],
    },
    'a producer declares only internal topics, and no worker reports its outputs': {
      before: release([rendering(html)], unreported),
      after: release([rendering(topic('html-DLQ'))], unreported),
      findings: [],
    },
    'a producer stays beside another one that moves, and no worker reports its outputs': {
      before: release([rendering(html), rendering(markup, { name: 'mark', subscription: 'mark' })], unreported),
      after: release([rendering(html), rendering(topic('text'), { name: 'mark', subscription: 'mark' })], unreported),
      findings: [/markup has recent messages from handler "mark"/],
    },
    'a workflow publishes to another topic': {
      before: release([], publishingWorkflow(html)),
      after: release([], publishingWorkflow(markup)),
      findings: [/html has recent messages from workflow "site", .* would publish to \S+markup$/],
    },
    'a workflow no longer declares its topics': {
      before: release([], publishingWorkflow(html)),
      after: release([], publishingWorkflow(html, [])),
      findings: [],
    },
    'a handler that has published without declaring it is renamed': {
      before: release([rendering(html, { publishes: undefined })]),
      after: release([rendering(html, { publishes: undefined, name: 'draw' })]),
      findings: [/^warning: .*"render".*"draw"/],
    },
    'a handler is renamed, and no worker reports whether it has published': {
      before: release([idle('index', 'pages')], unreported),
      after: release([idle('search', 'pages', { subscription: 'index' })], unreported),
      findings: [/^warning: renaming "index" to "search"/],
    },
    'a handler moves to a topic that stores no messages': {
      before: release([idle('index', 'pages')]),
      after: release([idle('index', 'non-persistent://public/default/drafts')]),
      findings: [UNCONSUMED],
    },
    'a handler gives up a busy source, and keeps a quiet one': {
      before: release([idle('index', 'pages', { source: [pages, html] })]),
      after: release([idle('index', 'html')]),
      findings: [UNCONSUMED],
    },
    'the outbox is removed': {
      before: release([], outbox),
      after: release([]),
      findings: [/^warning: the workers relay an outbox, but the release has none/],
    },
    'the outbox stays': { before: release([], outbox), after: release([], outbox), findings: [] },
    'a trigger moves to a topic without messages': {
      before: release([], signalledBy(pages, 'changed')),
      after: release([], signalledBy(html, 'changed')),
      findings: [/^error: .* would move from \S+pages, which has recent messages, to \S+html/],
    },
    'a trigger is removed, and one for another signal is added': {
      before: release([], signalledBy(pages, 'changed')),
      after: release([], signalledBy(html, 'rendered')),
      findings: [UNCONSUMED],
    },
    'a table is added whose topic does not exist': {
      before: release([]),
      after: () => release([], { tables: [table(topic('authors'))] }),
      findings: [/^warning: table \S+authors is new, and would be empty, because its topic does not exist$/],
    },
    'a table is added whose topic exists': {
      before: release([idle('index', 'pages')]),
      after: () => release([idle('index', 'pages')], { tables: [table(pages)] }),
      findings: [/^warning: table \S+pages is new, and lacks every key/],
    },
  }),
)('a rehearsal in which %s', async (_, { before, after, findings }) => {
  const fleet = await startFleet(before, 1);
  await fleet.publish(pages, 1, { key: 'a' });
  await fleet.advanceBy(seconds(10));

  await expectFindings(fleet, after, findings);
});

test('a topic without recent messages may lose its producer', async () => {
  const fleet = await startFleet(release([rendering(html)]), 1);
  await fleet.publish(pages, 1);
  await fleet.advanceBy(seconds(10));

  const { findings } = await rehearsalOf(fleet, release([rendering(markup)]), {
    since: new Date(fleet.clock.now() - 1),
  });

  expect(findings).toEqual([]);
});

test("the producers, broadcasts and outbox of another application are not the release's concern", async () => {
  const fleet = await startFleet(release([]), 1);
  const others = [rendering(html), idle('cache', 'pages', { type: 'broadcast' })];
  await fleet.startService({ handlers: others, status: true, ...publishingWorkflow(markup), outbox: memoryOutbox() });
  await fleet.publish(pages, 1);
  await fleet.advanceBy(seconds(10));

  expect((await rehearsalOf(fleet, release([]))).findings).toEqual([]);
});
