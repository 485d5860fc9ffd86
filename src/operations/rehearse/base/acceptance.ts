// Some findings describe an outcome that the user may intend, or that only the user can rule out.
import type { RehearsalFinding } from './types.js';

export function acceptNameOf(subscription: string, topic: string): string {
  return `${subscription}@${topic}`;
}

export function withAcceptance(finding: RehearsalFinding, accepted: readonly string[]): RehearsalFinding {
  const { acceptName, fix: _fix, ...rest } = finding;
  if (acceptName === undefined) return finding;
  if (!accepted.some((name) => acceptName === name || acceptName.startsWith(acceptNameOf(name, '')))) return finding;
  return { ...rest, status: 'warning', message: `${finding.message} (accepted)` };
}
