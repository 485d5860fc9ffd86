// Some findings describe an outcome that the user may intend, or that only the user can rule out.
import { sha256 } from '../../../../system/sha256.js';
import type { RehearsalFinding } from './types.js';

export function acceptNameOf(subscription: string, topic: string): string {
  return `${subscription}@${topic}`;
}

/** Gives each warning a name of its own. An accepted finding becomes a warning without a name. */
export function withAcceptance(given: RehearsalFinding, accepted: readonly string[]): RehearsalFinding {
  const { identity = [given.message], ...finding } = given;
  const { acceptName, fix: _fix, ...rest } = finding;
  const warningName =
    finding.status === 'warning' ? `warning:${sha256(JSON.stringify(identity)).slice(0, 8)}` : undefined;
  const isMatch = (name: string): boolean =>
    name === warningName || name === acceptName || acceptName?.startsWith(acceptNameOf(name, '')) === true;
  if (accepted.some(isMatch)) return { ...rest, status: 'warning', message: `${finding.message} (accepted)` };
  return warningName === undefined ? finding : { ...finding, acceptName: warningName };
}

export function isUnacceptedWarning({ status, acceptName }: RehearsalFinding): boolean {
  return status === 'warning' && acceptName !== undefined;
}
