// The result of one check of `diagnose`.
import { toError } from '../../../core/base/errors.js';
import { isAdminAccessDenied } from '../admin-answers.js';

export interface Finding {
  readonly check:
    | 'connection'
    | 'permissions'
    | 'topics'
    | 'schemas'
    | 'transactions'
    | 'retention'
    | 'database'
    | 'pool'
    | 'clock';
  /** `skipped` means that the check needs more configuration or rights. A check that was tried and failed is an `error`. */
  readonly status: 'ok' | 'skipped' | 'warning' | 'error';
  readonly message: string;
  /** Present unless the status is `ok`. */
  readonly fix?: string | undefined;
  /** Set on a skipped check or a warning that does not fail `doctor --strict`. */
  readonly isOptional?: boolean | undefined;
}

export function createFinding(
  check: Finding['check'],
  status: Exclude<Finding['status'], 'ok'>,
  message: string,
  fix: string,
): Finding {
  return { check, status, message, fix };
}

/** A fact that is worth knowing, and fails nothing. */
export function createNote(check: Finding['check'], message: string): Finding {
  return { check, status: 'ok', message };
}

/** Orders the findings by check, and says of each check without a problem that it has passed. */
export function withPassedChecks(
  findings: readonly Finding[],
  passedMessages: Readonly<Partial<Record<Finding['check'], string>>>,
): Finding[] {
  return (Object.entries(passedMessages) as [Finding['check'], string][]).flatMap(([check, message]) => {
    const own = findings.filter((each) => each.check === check);
    return own.some(({ status }) => status !== 'ok') ? own : [createNote(check, message), ...own];
  });
}

/** For the checks that Pulsework 1.0 did not require, so that skipping them fails no pipeline that passed. */
export function optionalIfSkipped(finding: Finding): Finding {
  return finding.status === 'skipped' ? { ...finding, isOptional: true } : finding;
}

/** @param subject what the admin API did not return. */
export function adminFailureFinding(check: Finding['check'], subject: string, error: unknown): Finding {
  const message = `cannot read ${subject}: ${toError(error).message}`;
  return isAdminAccessDenied(error)
    ? createFinding(check, 'skipped', message, 'run doctor again as an administrator of the tenant')
    : createFinding(check, 'error', message, 'check PULSAR_ADMIN_URL and the broker, and run doctor again');
}
