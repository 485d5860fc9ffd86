// The result of one check of `diagnose`.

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
  /** `skipped` means that the check could not be done. */
  readonly status: 'ok' | 'skipped' | 'warning' | 'error';
  readonly message: string;
  /** Present unless the status is `ok`. */
  readonly fix?: string | undefined;
}

export function createFinding(
  check: Finding['check'],
  status: Exclude<Finding['status'], 'ok'>,
  message: string,
  fix: string,
): Finding {
  return { check, status, message, fix };
}
