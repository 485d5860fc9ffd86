// Entry point `pulsework/nestjs`: runs the decorated providers of a Nest application.
import { Logger as NestLogger, type DynamicModule, type FactoryProvider, type ModuleMetadata } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import {
  ConfigurationError,
  Runtime,
  RuntimeRef,
  consoleLogger,
  type Logger,
  type RuntimeOptions,
} from '../src/index.js';
import { Workflows, WorkflowsRef, type WorkflowsOptions } from '../src/workflow.js';
import { NestProviders } from './nestjs-providers.js';

/** The options of `Runtime.start`. The logger defaults to Nest's. */
export interface PulseworkModuleOptions extends Omit<RuntimeOptions, 'handlers' | 'resolve'> {
  /** Results of `defineHandler`, to run in addition to the `@Handler` providers. @default none */
  readonly handlers?: RuntimeOptions['handlers'] | undefined;
  /** The options of `Workflows.start`. Providers with `@Workflow` are added to `definitions`. @default no workflows */
  readonly workflows?:
    | (Omit<WorkflowsOptions, 'runtime' | 'resolve' | 'definitions'> & Partial<Pick<WorkflowsOptions, 'definitions'>>)
    | undefined;
}

export type PulseworkModuleAsyncOptions = Pick<ModuleMetadata, 'imports'> &
  Pick<FactoryProvider<PulseworkModuleOptions>, 'inject' | 'useFactory'>;

const OPTIONS = Symbol('PulseworkModuleOptions');

/* oxlint-disable typescript/no-extraneous-class -- Nest identifies modules by their class */

/**
 * A global module that starts the runtime at bootstrap and drains it when the application closes. It provides
 * `RuntimeRef` and `WorkflowsRef`.
 * @example
 * const imports = [PulseworkModule.forRoot({ transport: embedded() })];
 */
export class PulseworkModule {
  static forRoot(options: PulseworkModuleOptions): DynamicModule {
    return PulseworkModule.forRootAsync({ useFactory: () => options });
  }

  static forRootAsync({ imports = [], inject = [], useFactory }: PulseworkModuleAsyncOptions): DynamicModule {
    const drain = { provide: 'drain', inject: [Worker, ModulesContainer], useFactory: drainFirst };
    return {
      module: PulseworkModule,
      global: true,
      imports: [...imports, { module: PulseworkShutdownModule, providers: [drain] }],
      providers: [
        { provide: OPTIONS, inject, useFactory },
        { provide: RuntimeRef, useFactory: () => new RuntimeRef() },
        { provide: WorkflowsRef, useFactory: () => new WorkflowsRef() },
        {
          provide: Worker,
          inject: [OPTIONS, ModulesContainer, RuntimeRef, WorkflowsRef],
          useFactory: (...args: ConstructorParameters<typeof Worker>) => new Worker(...args),
        },
      ],
      exports: [RuntimeRef, WorkflowsRef, Worker],
    };
  }
}

class PulseworkShutdownModule {}

/**
 * Nest destroys modules in order of their distance from the root, and global modules last. Handlers must finish before
 * any module closes its connections, so the drain has a module of its own that sorts first.
 */
function drainFirst(worker: Worker, modules: ModulesContainer): object {
  for (const each of modules.values()) if (each.metatype === PulseworkShutdownModule) each.distance = -1;
  return { onModuleDestroy: () => worker.drain() };
}

class Worker {
  #runtime: Runtime | undefined;

  constructor(
    private readonly options: PulseworkModuleOptions,
    private readonly modules: ModulesContainer,
    private readonly runtimeRef: RuntimeRef,
    private readonly workflowsRef: WorkflowsRef,
  ) {}

  async onApplicationBootstrap(): Promise<void> {
    const { workflows, handlers = [], logger = nestLogger(), ...options } = this.options;
    const resolve = new NestProviders(this.modules);
    if (workflows === undefined && resolve.workflows.length > 0)
      throw new ConfigurationError([
        'PulseworkModule: providers with @Workflow need the option "workflows": { store }',
      ]);
    const runtime = await Runtime.start({
      ...options,
      logger,
      resolve,
      handlers: [...new Set([...resolve.handlers, ...handlers])],
    });
    this.#runtime = runtime;
    this.runtimeRef.set(runtime);
    if (workflows === undefined) return;
    try {
      const definitions = [
        ...new Set([...resolve.workflows, ...(workflows.definitions ?? [])]),
      ] as WorkflowsOptions['definitions'];
      this.workflowsRef.set(await Workflows.start({ ...workflows, definitions, runtime, resolve }));
    } catch (error) {
      await runtime.close();
      throw error;
    }
  }

  async drain(): Promise<void> {
    await this.#runtime?.drain();
  }
}

/** Formats fields with the console logger, which bounds errors and omits properties that may hold secrets. */
function nestLogger(): Logger {
  const nest = new NestLogger('Pulsework');
  return consoleLogger({
    write: (line, at) => {
      const { timestamp, level, message, ...fields } = JSON.parse(line) as Record<string, unknown>;
      nest[at === 'info' || at === 'silent' ? 'log' : at](`${String(message)} ${JSON.stringify(fields)}`);
    },
  });
}
