// The ways to start an application and to operate it. Each gives the check the same interface.
import { generateKeyPairSync } from 'node:crypto';
import { Readable } from 'node:stream';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { memoryIdempotencyStore, type Clock, type Transport } from 'pulsework';
import { EmbeddedBroker, embedded, memoryMetadataStore } from 'pulsework/embedded';
import { PulseworkModule } from 'pulsework/nestjs';
import {
  DeadLetters,
  publishJson,
  startApplication,
  type DeadLetter,
  type PulseworkConfig,
} from 'pulsework/operations';
import { FakeClock, memoryOutbox, testRuntime } from 'pulsework/testing';
import { memoryWorkflowStore } from 'pulsework/workflow';
import { seeded } from '../../support/seeded.js';
import { buildConfig, deployedName, has, topicsOf, type Application, type Surroundings } from './application.js';

export type Letter = Pick<DeadLetter, 'cause' | 'reason' | 'attempts' | 'payload'> & { readonly key: unknown };

/** Names the dead letters that the config does not retain itself. */
export interface LetterQueue {
  readonly topic?: string;
  readonly subscription?: string;
}

export interface Deployment {
  readonly broker: EmbeddedBroker;
  /** The hooks that the worker ran. */
  readonly hooks: () => readonly string[];
  /** A new connection to the broker. */
  connect(): Transport;
  /** Lets time pass until the condition holds. Returns false if it never does. */
  until(condition: () => boolean): Promise<boolean>;
  /** Publishes orders, each with its text as its key. */
  publish(texts: readonly string[]): Promise<void>;
  deadLetters(queue: LetterQueue): Promise<readonly Letter[]>;
  /** Returns how many letters were redriven. */
  redrive(options: LetterQueue & { readonly via?: 'source' }): Promise<number>;
  /** Runs the read-only operations, and throws if one fails or does not show these receipts. */
  readonly inspect?: ((receipts: readonly string[]) => Promise<void>) | undefined;
  stop(): Promise<void>;
}

export type EntryPoint = (application: Application) => Promise<Deployment>;

export const PRIVATE_KEY = generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey.export({
  type: 'pkcs8',
  format: 'pem',
});

export const ndjson = (texts: readonly string[]): string =>
  texts.map((text) => `${JSON.stringify({ text })}\n`).join('');

/** Stores that outlive a process, as a database would. */
export function memorySurroundings(clock: Clock | undefined): Surroundings & { readonly hooks: string[] } {
  const workflowStore = Object.defineProperty(memoryWorkflowStore(), 'name', { value: 'shared' });
  const outbox = memoryOutbox({ clock });
  const effects = outbox.effects();
  const hooks: string[] = [];
  return {
    workflowStore: () => workflowStore,
    idempotencyStore: memoryIdempotencyStore(),
    database: () => ({
      outbox,
      effects,
      add(message, transaction) {
        const own = outbox.begin();
        outbox.add((transaction as typeof own | undefined) ?? own, message);
        own.commit();
      },
    }),
    clock,
    random: seeded(1),
    privateKey: PRIVATE_KEY,
    hooks,
    onHook: (name) => void hooks.push(name),
  };
}

export function newBroker({ row }: Application, clock: Clock): EmbeddedBroker {
  const broker = new EmbeddedBroker({ clock, transactions: { store: memoryMetadataStore() } });
  const orders = deployedName(row, 'orders');
  if (has(row, 'topic.partitions')) broker.createPartitionedTopic(orders, Number(row['topic.partitions']));
  broker.createSubscription(orders, 'archive');
  return broker;
}

/** The operations API on an embedded broker, in virtual time. */
function virtualDeployment(
  application: Application,
  surroundings: Surroundings,
  broker: EmbeddedBroker,
  clock: FakeClock,
) {
  const connect = (): Transport => embedded({ broker });
  const until = (condition: () => boolean): Promise<boolean> =>
    clock.advanceUntil(condition, { maxMs: 600_000 }).then(
      () => true,
      () => false,
    );
  async function finished<T>(work: Promise<T>): Promise<T> {
    let isDone = false;
    work.finally(() => (isDone = true)).catch(() => {});
    if (!(await until(() => isDone))) throw new Error('an operation did not finish');
    return work;
  }
  /** Runs an operation as a command would: with a config and a connection of its own. */
  async function operate<T>(operation: (config: PulseworkConfig, transport: Transport) => Promise<T>): Promise<T> {
    const transport = connect();
    const done = operation(buildConfig(application, surroundings), transport);
    try {
      return await finished(done);
    } finally {
      await finished(transport.close());
    }
  }
  return {
    broker,
    connect,
    until,
    finished,
    publish: (texts: readonly string[]) =>
      operate(async (_, transport) => {
        const { row } = application;
        const input = Readable.from([Buffer.from(ndjson(texts))]);
        const target = { topic: deployedName(row, 'orders'), declaration: topicsOf(row).orders };
        const { failure } = await publishJson({
          transport,
          ...target,
          input,
          keyField: 'text',
          properties: { kind: 'order' },
        });
        if (failure !== undefined) throw failure.error;
      }),
    deadLetters: (queue: LetterQueue) =>
      operate(async (config, transport) => {
        const letters: Letter[] = [];
        for await (const letter of new DeadLetters({ ...config, transport }).list(queue)) letters.push(letter);
        return letters;
      }),
    redrive: (options: LetterQueue) =>
      operate(async (config, transport) => {
        const { completed, problems } = await new DeadLetters({ ...config, transport }).redrive({
          ...options,
          allowReordering: true,
        });
        if (problems.length > 0) throw new Error(problems[0]!.reason);
        return completed;
      }),
  };
}

export const throughStartApplication: EntryPoint = async (application) => {
  const clock = new FakeClock();
  const surroundings = memorySurroundings(clock);
  const deployment = virtualDeployment(application, surroundings, newBroker(application, clock), clock);
  const { runtime } = await startApplication(buildConfig(application, surroundings), deployment.connect());
  return {
    ...deployment,
    hooks: () => surroundings.hooks,
    stop: async () => {
      await deployment.finished(runtime.drain());
    },
  };
};

export const throughTestKit: EntryPoint = async (application) => {
  const { row } = application;
  const surroundings = memorySurroundings(undefined);
  const config = buildConfig(application, surroundings);
  const partitions = has(row, 'topic.partitions') ? { orders: Number(row['topic.partitions']) } : undefined;
  const kit = await testRuntime({ ...config, partitions, workflowStore: surroundings.workflowStore() });
  kit.broker.createSubscription(deployedName(row, 'orders'), 'archive');
  return {
    ...virtualDeployment(application, surroundings, kit.broker, kit.clock),
    hooks: () => surroundings.hooks,
    async publish(texts) {
      for (const text of texts) {
        await kit.publish(topicsOf(row).orders, { text }, { key: text, properties: { kind: 'order' } });
      }
    },
    deadLetters: () => Promise.resolve(kit.deadLetters('orders')),
    stop: () => kit.close(),
  };
};

/** Nest creates the decorated classes as providers, and injects its own references. */
export const throughNest: EntryPoint = async (application) => {
  const clock = new FakeClock();
  const surroundings = memorySurroundings(clock);
  const deployment = virtualDeployment(application, surroundings, newBroker(application, clock), clock);
  const { handlers = [], workflows, resolve, ...config } = buildConfig(application, surroundings);
  const classes = [...handlers, ...(workflows?.definitions ?? [])].filter((each) => typeof each === 'function');
  const module = PulseworkModule.forRoot({
    ...config,
    resolve,
    transport: deployment.connect(),
    handlers: handlers.filter((each) => typeof each === 'object'),
    workflows: workflows && {
      ...workflows,
      definitions: workflows.definitions.filter((each) => typeof each === 'object'),
    },
  });
  @Module({ imports: [module], providers: classes as (new () => object)[] })
  class Shop {}
  const nest = await NestFactory.createApplicationContext(Shop, { logger: false, abortOnError: false });
  return { ...deployment, hooks: () => surroundings.hooks, stop: () => deployment.finished(nest.close()) };
};
