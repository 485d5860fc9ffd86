// With `idempotent`, an output may stand for the members of its call that have none. If they recorded their success and the
// output were then rejected, they would replay it and be lost. They keep their claims until the output's result is known.
import { PreEncodedMessage } from '../../core/formats/recorded-outcome.js';
import { type BatchMember, isHandled } from './batch-member.js';

/**
 * Sets `recording` on each member whose record is deferred.
 * @returns a function to call once the output is stored, rejected or left for a replay. Only its first call counts.
 */
export function awaitOutputBeforeRecording(members: readonly BatchMember[]): (isRejected: boolean) => void {
  const rejection = Promise.withResolvers<boolean>();
  for (const member of members) {
    const endClaim = member.request?.run.takeDeferredRecord();
    if (endClaim !== undefined) {
      member.recording = rejection.promise.then((isRejected) =>
        endClaim(!isRejected && members.every(canReplayOutput)),
      );
    }
  }
  return rejection.resolve;
}

function canReplayOutput({ hasReturnedOutput, result }: BatchMember): boolean {
  if (!hasReturnedOutput) return true;
  if (!isHandled(result)) return false;
  return result.kind === 'skip' || result.messages.every((message) => message instanceof PreEncodedMessage);
}
