// The plugin that serves the dashboard while its runtime runs.
import { PulseworkError } from '../../core/base/errors.js';
import type { PulseworkConfig } from '../operations/config.js';
import type { Plugin } from '../../ports/plugin.js';
import type { RuntimeControl } from '../../ports/runtime-view.js';
import { internalsOf } from '../../handlers/runtime.js';
import { systemEnvironment } from '../../system/environment.js';
import { openDashboardContext } from './context.js';
import { TOKEN_VARIABLE, checkDashboardOptions, randomToken, type DashboardOptions } from './dashboard-options.js';
import { AccessControl } from './http/access.js';
import { Api } from './http/api.js';
import { DashboardServer } from './http/dashboard-server.js';
import { maskingOf } from './masking.js';
import { deadLetterRoutes } from './routes/dead-letters.js';
import { overviewRoutes } from './routes/overview.js';
import { sessionRoutes } from './routes/session.js';
import { workflowRoutes } from './routes/workflows.js';
import { messageRoutes } from './routes/messages.js';

export interface Dashboard extends Plugin {
  /** The listening address, such as `http://127.0.0.1:8090/`. Undefined before start and after shutdown. */
  readonly url: string | undefined;
  /** A link that signs the user in. It contains the token, and uses `publicUrl` if that is set. */
  readonly signInUrl: string | undefined;
}

/** Settings that only the `pulsework` command uses. */
interface CliDashboardSettings {
  /** The application to show, if the runtime does not run it. */
  readonly config?: PulseworkConfig | undefined;
  /** Tried instead of the default port. */
  readonly preferredPort?: number | undefined;
  /** Used instead of a new random token. */
  readonly generatedToken?: string | undefined;
  /** Replaces the log line with the link. */
  readonly announce?: ((link: string) => void) | undefined;
}

/**
 * Creates a plugin that serves a web dashboard for the runtime's handlers, dead letters and workflows. It logs its
 * address at startup.
 * @throws ConfigurationError if an option is invalid or unknown.
 * @example
 * await Runtime.start({ transport, handlers, plugins: [dashboard()] });
 */
export function dashboard(options: DashboardOptions = {}): Dashboard {
  return new DashboardPlugin(options);
}

export class DashboardPlugin implements Dashboard {
  readonly name: string = 'dashboard';
  readonly options: DashboardOptions;
  readonly #settings: CliDashboardSettings;
  readonly #token: string | false;
  readonly #isTokenGenerated: boolean;
  #api: Api | undefined;
  #server: DashboardServer | undefined;
  #closeContext: (() => Promise<unknown>) | undefined;

  constructor(options: DashboardOptions, settings: CliDashboardSettings = {}) {
    const variable = systemEnvironment.getVariable(TOKEN_VARIABLE)?.trim();
    checkDashboardOptions(options, variable);
    this.options = options;
    this.#settings = settings;
    this.#isTokenGenerated = (options.token ?? variable) === undefined;
    this.#token = options.token ?? variable ?? settings.generatedToken ?? randomToken();
  }

  get url(): string | undefined {
    return this.#server?.url;
  }

  get signInUrl(): string | undefined {
    const url = this.#browserUrl;
    return url === undefined || this.#token === false ? url : `${url}#token=${encodeURIComponent(this.#token)}`;
  }

  /** Such as `GET overview`. Empty unless the dashboard runs. */
  get routeNames(): readonly string[] {
    return this.#api?.routeNames ?? [];
  }

  get #browserUrl(): string | undefined {
    return this.url && (this.options.publicUrl ?? this.url).replace(/\/?$/, '/');
  }

  async onStart(control: RuntimeControl): Promise<void> {
    const internals = internalsOf(control);
    if (internals === undefined) {
      throw new PulseworkError('START_FAILED', 'import the dashboard and the runtime from the same copy of pulsework');
    }
    if (this.#closeContext !== undefined) {
      throw new PulseworkError('START_FAILED', 'this dashboard is used by another runtime; create one per runtime');
    }
    const { context, close } = openDashboardContext(internals, this.options, this.#settings.config);
    this.#closeContext = close;
    try {
      const routes = [sessionRoutes, overviewRoutes, messageRoutes, deadLetterRoutes, workflowRoutes].flatMap((of) =>
        of(context),
      );
      this.#api = new Api(routes, context, maskingOf(context));
      this.#server = new DashboardServer(this.#api, new AccessControl(this.#token, this.options), context.logger);
      await this.#server.listen(this.options, this.#settings.preferredPort);
    } catch (error) {
      await this.onClose();
      throw error;
    }
    // A configured token stays out of the log. Nobody could learn a generated one otherwise.
    const url = (this.#isTokenGenerated ? this.signInUrl : this.#browserUrl) ?? '';
    if (this.#settings.announce) this.#settings.announce(url);
    else context.logger.info('dashboard listening', { url, readOnly: context.readOnly });
    if (this.#token === false) context.logger.warn('the dashboard has no token; anyone who can connect can use it');
  }

  onDrain(): Promise<void> {
    return this.onClose();
  }

  async onClose(): Promise<void> {
    const closeContext = this.#closeContext;
    this.#server?.close();
    this.#api = this.#server = this.#closeContext = undefined;
    await closeContext?.();
  }
}
