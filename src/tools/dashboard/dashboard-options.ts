// The options of `dashboard()` and their validation.
import { randomBytes } from 'node:crypto';
import { checkOptionsArgument, option, type OptionTable } from '../../core/base/option-table.js';
import { OptionChecker } from '../../core/base/options.js';

export interface DashboardOptions {
  /** The port to listen on. 0 picks a free port. @default 8090, or a free port if that is in use */
  readonly port?: number | undefined;
  /** The address to listen on. @default '127.0.0.1' */
  readonly host?: string | undefined;
  /**
   * The secret that users sign in with, of at least 16 characters. Use false behind a proxy that authenticates users.
   * @default `PULSEWORK_DASHBOARD_TOKEN`, or a random token that is logged at startup
   */
  readonly token?: string | false | undefined;
  /** Rejects every change. @default false */
  readonly readOnly?: boolean | undefined;
  /** The address in the browser, if it has a host name or a proxy is in between. @default none */
  readonly publicUrl?: string | undefined;
  /** A link to a trace, such as `https://jaeger.example.com/trace/{traceId}`. @default none */
  readonly traceUrl?: string | undefined;
}

export const DEFAULT_PORT = 8090;
export const DEFAULT_HOST = '127.0.0.1';
export const TOKEN_VARIABLE = 'PULSEWORK_DASHBOARD_TOKEN';

/** The token travels in an HTTP header. */
const TOKEN_PATTERN = /^[!-~]{16,1024}$/;

export function randomToken(): string {
  return randomBytes(24).toString('base64url');
}

const DASHBOARD_OPTIONS = {
  port: option.port(0),
  host: option.nonEmptyString(),
  token: option.checkedSeparately(),
  readOnly: option.boolean(),
  publicUrl: option.checkedSeparately(),
  traceUrl: option.checkedSeparately(),
} satisfies OptionTable<DashboardOptions>;

/** @throws ConfigurationError */
export function checkDashboardOptions(options: DashboardOptions, tokenVariable: string | undefined): void {
  const check = new OptionChecker('dashboard');
  checkOptionsArgument(DASHBOARD_OPTIONS, options, check, '{ port: 8090 }');
  const { token = tokenVariable ?? false } = options;
  if (token !== false && (typeof token !== 'string' || !TOKEN_PATTERN.test(token))) {
    check.problem(`"token" or ${TOKEN_VARIABLE} must have 16 to 1024 ASCII characters and no spaces`);
  }
  checkUrls(options, check);
  check.throwIfAny();
}

function checkUrls({ publicUrl, traceUrl }: DashboardOptions, check: OptionChecker): void {
  if (publicUrl !== undefined && (!isHttpUrl(publicUrl) || /[?#@]/.test(publicUrl))) {
    check.problem('"publicUrl" must be an http or https URL such as https://ops.example.com/pulsework/');
  }
  if (traceUrl !== undefined && (!isHttpUrl(traceUrl) || !traceUrl.includes('{traceId}'))) {
    check.problem('"traceUrl" must be an http or https URL that contains {traceId}');
  }
}

function isHttpUrl(value: unknown): boolean {
  return typeof value === 'string' && /^https?:\/\//.test(value) && URL.canParse(value);
}
