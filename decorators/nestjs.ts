// Entry point `pulsework/nestjs`: runs the decorated providers of a Nest application.
import { Logger as NestLogger, type DynamicModule, type FactoryProvider, type ModuleMetadata } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import {
  ConfigurationError,
  PulseworkError,
  RuntimeRef,
  consoleLogger,
  type Clock,
  type Logger,
  type Runtime,
  type RuntimeOptions,
} from '../src/index.js';
import { startApplication, type PulseworkConfig } from '../src/operations.js';
import { WorkflowsRef, type WorkflowsOptions } from '../src/workflow.js';
import { watchBootstrapHooks } from './nestjs-bootstrap.js';
import { NestProviders } from './nestjs-providers.js';

/** A config and its transport. The logger defaults to Nest's, and `resolve` creates the classes that are not providers. */
export interface PulseworkModuleOptions extends Omit<PulseworkConfig, 'workflows'>, Pick<RuntimeOptions, 'transport'> {
  /** Results of `defineHandler`, to run in addition to the `@Handler` providers. @default none */
  readonly handlers?: RuntimeOptions['handlers'] | undefined;
  /** The options of `Workflows.start`. Providers with `@Workflow` are added to `definitions`. @default no workflows */
  readonly workflows?:
    | (Omit<WorkflowsOptions, 'runtime' | 'definitions'> & Partial<Pick<WorkflowsOptions, 'definitions'>>)
    | undefined;
  /**
   * Whether a handler waits for a subscription that consumers of another type hold, as under `pulsework run`. Otherwise
   * the bootstrap fails. A rolling deploy needs this to change the subscription type, and so does its rollback.
   * @default false
   */
  readonly standby?: boolean | undefined;
}

export type PulseworkModuleAsyncOptions = Pick<ModuleMetadata, 'imports'> &
  Pick<FactoryProvider<PulseworkModuleOptions>, 'inject' | 'useFactory'>;

const MODULE_OPTIONS_TOKEN = Symbol('PulseworkModuleOptions');
const SLOW_BOOTSTRAP_WARNING_MS = 10_000;
const SLOW_BOOTSTRAP_WARNING =
  'the handlers have not started, because an onApplicationBootstrap hook is still running; if that hook waits for a handler or never ends, run its work after app.init() or app.listen()';

/* oxlint-disable typescript/no-extraneous-class -- Nest identifies modules by their class */

/**
 * A global module that starts the runtime at bootstrap and drains it when the application closes. It provides
 * `RuntimeRef` and `WorkflowsRef`.
 *
 * The runtime and the workflows start after the `onModuleInit` hooks, and the handlers after the
 * `onApplicationBootstrap` hooks, so such a hook must not wait for a handler. At shutdown, the handlers and workflows
 * drain first. Then the plugins' `onClose` and the config's `onStop` run, then the shutdown hooks of the other modules,
 * and last the publishers close.
 * @example
 * const imports = [PulseworkModule.forRoot({ transport: embedded() })];
 */
export class PulseworkModule {
  static forRoot(options: PulseworkModuleOptions): DynamicModule {
    return PulseworkModule.forRootAsync({ useFactory: () => options });
  }

  static forRootAsync({ imports = [], inject = [], useFactory }: PulseworkModuleAsyncOptions): DynamicModule {
    const hooks = {
      provide: 'handler-hooks',
      inject: [Worker, ModulesContainer],
      useFactory: orderModuleLifecycleHooks,
    };
    return {
      module: PulseworkModule,
      global: true,
      imports: [...imports, { module: PulseworkHandlersModule, providers: [hooks] }],
      providers: [
        { provide: MODULE_OPTIONS_TOKEN, inject, useFactory },
        { provide: RuntimeRef, useFactory: () => new RuntimeRef() },
        { provide: WorkflowsRef, useFactory: () => new WorkflowsRef() },
        {
          provide: Worker,
          inject: [MODULE_OPTIONS_TOKEN, ModulesContainer, RuntimeRef, WorkflowsRef],
          useFactory: (...args: ConstructorParameters<typeof Worker>) => new Worker(...args),
        },
      ],
      exports: [RuntimeRef, WorkflowsRef, Worker],
    };
  }
}

class PulseworkHandlersModule {}

/**
 * Nest bootstraps the modules that are farthest from the root first, and destroys them last. Publishing must work in
 * the hooks of all other modules, and handlers must run only between those hooks, so each has its own module.
 */
function orderModuleLifecycleHooks(worker: Worker, modules: ModulesContainer): object {
  for (const each of modules.values()) {
    if (each.metatype === PulseworkModule) each.distance = Infinity;
    if (each.metatype === PulseworkHandlersModule) each.distance = -1;
  }
  return { onApplicationBootstrap: () => worker.startHandlers(), onModuleDestroy: () => worker.drainHandlers() };
}

class Worker {
  #runtime: Runtime | undefined;
  #starting: Promise<void> | undefined;
  #releaseHandlers: (() => void) | undefined;

  constructor(
    private readonly options: PulseworkModuleOptions,
    private readonly modules: ModulesContainer,
    private readonly runtimeRef: RuntimeRef,
    private readonly workflowsRef: WorkflowsRef,
  ) {}

  /** Nest calls the hooks of a microservice twice. */
  onApplicationBootstrap(): Promise<void> {
    return (this.#starting ??= this.#start());
  }

  startHandlers(): void {
    this.#releaseHandlers?.();
  }

  async drainHandlers(): Promise<void> {
    // A draining runtime starts no handler.
    this.#releaseHandlers?.();
    await this.#runtime?.drainHandlers();
  }

  async onApplicationShutdown(): Promise<void> {
    await this.#runtime?.drain();
  }

  async #start(): Promise<void> {
    const { transport, standby = false, ...options } = this.options;
    const { workflows, handlers = [], references = [], logger = nestLogger(), ...config } = options;
    if (typeof standby !== 'boolean') {
      throw new ConfigurationError(['PulseworkModule: "standby" must be true or false']);
    }
    const providers = new NestProviders(this.modules);
    if (workflows === undefined && providers.workflows.length > 0) {
      throw new ConfigurationError([
        'PulseworkModule: providers with @Workflow need the option "workflows": { store }',
      ]);
    }
    const definitions = [...new Set([...providers.workflows, ...(workflows?.definitions ?? [])])];
    const application: PulseworkConfig = {
      ...config,
      logger,
      resolve: providers.resolverWithFallback(config.resolve),
      handlers: [...new Set([...providers.handlers, ...handlers])],
      references: [this.runtimeRef, this.workflowsRef, ...references],
      workflows: workflows && {
        ...workflows,
        resolve: workflows.resolve && providers.resolverWithFallback(workflows.resolve),
        definitions: definitions as WorkflowsOptions['definitions'],
      },
    };
    const { runtime } = await startApplication(application, transport, {
      standsBy: standby,
      holdHandlers: (services, standBy) => {
        watchBootstrapHooks(this.modules, (error) => this.#stopAfterFailedBootstrap(error, services.logger));
        return this.#waitForBootstrap(services.clock, services.logger, standBy);
      },
    }).catch((error: unknown) => {
      throw withStandbyRemedy(error);
    });
    this.#runtime = runtime;
  }

  /** Nest runs no shutdown hook after a failed bootstrap, even if the application is closed. */
  #stopAfterFailedBootstrap(error: unknown, logger: Logger): void {
    if (this.#runtime?.state !== 'running') return;
    logger.error('stopping the handlers and workflows, because an onApplicationBootstrap hook failed', { error });
    this.#runtime.drain().catch(() => undefined);
    this.#releaseHandlers?.();
  }

  /** The wait has no timeout. Nest registers event listeners in these hooks, and drops an event that has none. */
  #waitForBootstrap(clock: Clock, logger: Logger, standBy: (reason: Error) => void): Promise<void> {
    return new Promise((resolve) => {
      const warning = clock.setTimer(SLOW_BOOTSTRAP_WARNING_MS, () => {
        logger.warn(SLOW_BOOTSTRAP_WARNING, { waitedMs: SLOW_BOOTSTRAP_WARNING_MS });
        standBy(new Error(SLOW_BOOTSTRAP_WARNING));
      });
      this.#releaseHandlers = () => {
        warning.cancel();
        resolve();
      };
    });
  }
}

function withStandbyRemedy(error: unknown): unknown {
  if (!(error instanceof PulseworkError)) return error;
  const { code, message, cause } = error;
  if (!(cause instanceof PulseworkError) || cause.code !== 'CONSUMER_BUSY') return error;
  const remedy =
    'to wait until the other consumers have stopped, set "standby: true" in the options of PulseworkModule';
  return new PulseworkError(code, `${message}; ${remedy}`, { cause });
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
