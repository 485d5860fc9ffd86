// What `doctor` says about a geo-replicated namespace. The `regions` campaign runs it against two real clusters.
import { brokerMessageKey, days, defineHandler, effects, success, topic } from 'pulsework';
import { diagnose, type PulseworkConfig } from 'pulsework/operations';
import { memoryOutbox } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, signalOn } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { wireWithAdminApi } from '../../support/fakes/admin-api.js';
import { texts } from '../messages/messages-kit.js';

interface Cluster {
  readonly clusters?: readonly string[];
  readonly retentionTimeInMinutes?: number;
  /** The state of every subscription. */
  readonly subscriptions?: 'replicated' | 'local' | 'missing' | 'forbidden';
}

const NAMESPACE_NOTE =
  /^ok: \S+ is replicated between east, west; .*provision.* retention .*retries are replicated too/;

function shop({ hasBusinessIds = true, consumer = {} } = {}): PulseworkConfig {
  const idOf = hasBusinessIds ? ({ payload }: { readonly payload: string }) => payload : undefined;
  const orders = topic<string>('orders');
  const inbox = effects(orders, {
    scope: 'orders',
    store: memoryOutbox().effects(),
    ttlMs: days(1),
    key: idOf ?? brokerMessageKey,
  });
  const wallet = defineWorkflow({
    name: 'wallet',
    version: 1,
    input: z.null(),
    triggers: [signalOn(topic<string>('deposits'), { signal: 'deposit', id: () => 'wallet', eventId: idOf })],
    run: (flow) => flow.signal('deposit'),
  });
  const charge = {
    name: 'charge',
    source: orders,
    subscription: 'billing',
    retryTopic: true,
    effects: inbox,
    consumer,
  };
  return {
    handlers: [defineHandler({ ...charge, handle: () => success() })],
    workflows: { store: memoryWorkflowStore(), definitions: [wallet] },
  };
}

const withOption = (config: PulseworkConfig): PulseworkConfig => ({ ...config, replicateSubscriptionState: true });

async function findingsOf(config: PulseworkConfig, cluster: Cluster = {}) {
  const { clusters = ['east', 'west'], retentionTimeInMinutes = 60, subscriptions = 'replicated' } = cluster;
  const stats = { msgBacklog: 0, replicated: subscriptions === 'replicated' };
  const transport = await wireWithAdminApi(({ path }) => {
    if (path === 'namespaces/public/default') {
      return [200, { replication_clusters: clusters, retention_policies: { retentionTimeInMinutes } }];
    }
    if (path === 'brokers/configuration/runtime') return [200, {}];
    if (!path.endsWith('/stats') || subscriptions === 'missing') return [404];
    if (subscriptions === 'forbidden') return [403];
    const names = ['billing', 'pulsework-workflow-wallet', 'pulsework-workflows'];
    return [200, { subscriptions: Object.fromEntries(names.map((name) => [name, stats])) }];
  });
  return (await diagnose(config, transport))
    .filter(({ message }) => /replicated|failover/.test(message))
    .map(({ status, message, fix }) => `${status}: ${message}${fix === undefined ? '' : ` | ${fix}`}`)
    .map((line) => line.replaceAll('persistent://public/default/', ''));
}

const CONSUMED = ['orders', 'orders-billing-RETRY', 'pulsework-workflow-wallet', 'deposits'];

describe('with replicateSubscriptionState, doctor', () => {
  it('has one note for a cluster that is ready', async () => {
    expect(await findingsOf(withOption(shop()))).toEqual(texts(NAMESPACE_NOTE));
  });

  it('warns of each effects handler and signal trigger that relies on message ids', async () => {
    expect(await findingsOf(withOption(shop({ hasBusinessIds: false })))).toEqual(
      texts(
        NAMESPACE_NOTE,
        /^warning: the "effects" option of "charge" relies on message ids.* from "key"/,
        /^warning: the trigger of signal "deposit" on deposits in workflow "wallet" version 1 relies .* from "eventId"/,
      ),
    );
  });

  it('warns of each subscription that a standby lacks, including those of dead letters', async () => {
    const [, ...warnings] = await findingsOf(withOption(shop()), { subscriptions: 'missing' });
    const topics = warnings.map((line) => /^warning: (\S+) has no subscription .*provision/.exec(line)?.[1]);

    expect(topics.filter((name) => !name?.endsWith('-DLQ'))).toEqual(CONSUMED);
    expect(topics).toContain('orders-billing-DLQ');
  });

  it('warns of each consumed subscription that the broker does not replicate', async () => {
    const warnings = CONSUMED.map((name) => new RegExp(`^warning: .* on ${name} is not replicated.*provision`));

    expect(await findingsOf(withOption(shop()), { subscriptions: 'local' })).toEqual(
      texts(NAMESPACE_NOTE, ...warnings),
    );
  });

  it('only notes the subscriptions of a handler that turns replication off', async () => {
    const config = withOption({ ...shop({ consumer: { replicateSubscriptionState: false } }), workflows: undefined });

    expect(await findingsOf(config, { subscriptions: 'local' })).toEqual(
      texts(NAMESPACE_NOTE, /^ok: .* on orders is not replicated/, /^ok: .* on orders-billing-RETRY is not replicated/),
    );
  });

  it('warns of each source without retention', async () => {
    const warning = /^warning: \S+ has no retention.* namespaces set-retention --time 7d/;

    expect(await findingsOf(withOption(shop()), { retentionTimeInMinutes: 0 })).toEqual(
      texts(NAMESPACE_NOTE, warning, warning, warning),
    );
  });

  it('says that it could not read the subscriptions', async () => {
    const [, first] = await findingsOf(withOption(shop()), { subscriptions: 'forbidden' });

    expect(first).toMatch(/^skipped: cannot read the replicated subscriptions of orders/);
  });

  it('only notes that the namespace of a ready cluster lists no other cluster', async () => {
    expect(await findingsOf(withOption(shop()), { clusters: ['west'] })).toEqual(
      texts(/^ok: public\/default is not replicated/),
    );
  });

  it('warns of a bare standby even if its namespace lists no other cluster', async () => {
    const config = withOption(shop({ hasBusinessIds: false }));
    const bare: Cluster = { subscriptions: 'missing', retentionTimeInMinutes: 0 };
    const [, ...ofReplicated] = await findingsOf(config, bare);
    const [, ...warnings] = await findingsOf(config, { ...bare, clusters: ['west'] });

    expect(warnings).toContainEqual(expect.stringMatching(/^warning: orders has no subscription/));
    expect(warnings).toEqual(ofReplicated);
  });
});

describe('without replicateSubscriptionState, doctor', () => {
  it.each(['local', 'missing', 'forbidden'] as const)(
    'has only notes if subscriptions are %s',
    async (subscriptions) => {
      const findings = await findingsOf(shop({ hasBusinessIds: false }), { subscriptions, retentionTimeInMinutes: 0 });

      expect(findings.filter((line) => !line.startsWith('ok: '))).toEqual([]);
      expect(findings.filter((line) => line.includes('relies on message ids'))).toHaveLength(2);
      expect(findings.filter((line) => line.includes('is not replicated'))).toHaveLength(
        subscriptions === 'forbidden' ? 0 : 4,
      );
    },
  );

  it.each([
    { retryTopic: 'sales-retries', advises: false },
    { retryTopic: true, advises: true },
  ])('advises one region at a time for the retry topic $retryTopic: $advises', async ({ retryTopic, advises }) => {
    const count = defineHandler({
      name: 'count',
      source: 'persistent://public/default/sales',
      subscription: 'billing',
      retryTopic,
      deadLetterTopic: 'sales-letters',
      handle: () => success(),
    });
    const findings = await findingsOf({ namespace: 'acme/local', handlers: [count] });
    const note = findings.find((line) => line.includes('is replicated between'));

    expect(note?.includes('one region at a time')).toBe(advises);
  });

  it('says nothing about a namespace in one cluster', async () => {
    expect(await findingsOf(shop({ hasBusinessIds: false }), { clusters: ['east'] })).toEqual([]);
  });
});
