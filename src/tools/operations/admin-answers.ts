// Tells the admin API's answers "there is none" and "you may not ask" from a failure to answer.
import { HttpStatusError } from '../../pulsar/client/network/broker-http.js';

/** 405 is the answer when a feature such as topic policies is turned off. */
const ABSENT_STATUSES: readonly unknown[] = [404, 405];
const DENIED_STATUSES: readonly unknown[] = [401, 403];

export function httpStatusOf(error: unknown): number | undefined {
  return error instanceof HttpStatusError ? error.status : undefined;
}

export function isAdminAccessDenied(error: unknown): boolean {
  return DENIED_STATUSES.includes(httpStatusOf(error));
}

/** For `catch`. Throws every other error again. */
export function undefinedIfAbsent(error: unknown): undefined {
  if (ABSENT_STATUSES.includes(httpStatusOf(error))) return undefined;
  throw error;
}

/** For `catch`, where the caller reports the missing value or has another source for it. */
export function undefinedIfAbsentOrDenied(error: unknown): undefined {
  if (!isAdminAccessDenied(error)) undefinedIfAbsent(error);
}
