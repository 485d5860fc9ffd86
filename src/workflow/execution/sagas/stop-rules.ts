// Decides what a cancellation, a stopped scope and the end of a run do to an open command. All three wait for cleanup,
// and for work that may have had an effect which they must undo. `CommandSettler` acts on the decision.
// A step that the rules for all commands leave undecided follows `commands/step-stops.ts`.
import type { Command } from '../command.js';
import { isChild, type ChildCommand } from '../commands/child.js';
import { isStep } from '../commands/step.js';

/**
 * The workflow was cancelled or has timed out.
 * @returns `await` to leave the command open, so that the code receives the cancellation with its result
 */
export function actionOnCancel(command: Command): 'await' | 'reject' | 'ignore' {
  if (command.isDeadline || command.scope?.isWithinCleanup === true) return 'ignore';
  if (alwaysFinishes(command)) return 'await';
  if (isStep(command)) return command.stop('cancellation') === 'await' ? 'await' : 'reject';
  return !isLeftRunning(command) && awaitsEffectOfChild(command) ? 'await' : 'reject';
}

/**
 * The command's scope was cancelled, has timed out or has failed.
 * @param isReused the run that this one retries or forks was waiting for the command
 * @returns `abandon` to reject the promise, but keep the command open until its result is recorded
 */
export function actionOnScopeStop(command: Command, isReused: boolean): 'await' | 'abandon' | 'reject' {
  if (command.isCleanup) return 'await';
  if (isStep(command)) {
    const action = command.stop(isReused ? 'reused-scope' : 'scope');
    return action === 'end' ? 'reject' : action;
  }
  if ((isReused && command.compensate !== undefined) || awaitsEffectOfChild(command)) return 'await';
  return isReused || command.kind === 'publish' ? 'abandon' : 'reject';
}

/**
 * The method has ended.
 * @param isOwedResult a retry or fork has yet to deliver the command's kept result
 * @returns `withdraw` to cancel a child too, or `cancel` to cancel it and await it
 */
export function actionOnRunClose(
  command: Command,
  isFailure: boolean,
  isOwedResult: boolean,
): 'await' | 'withdraw' | 'cancel' {
  if (isStep(command) && command.hasOutlivedBoundedScope) return 'withdraw';
  // A deadline still limits the work that the run waits for. Its scope withdraws it.
  if (command.isDeadline || alwaysFinishes(command)) return 'await';
  if (command.isWait) return 'withdraw';
  if (!isFailure || (isOwedResult && command.context.ruleAdoption.adopt())) return 'await';
  if (!isStep(command)) return !isLeftRunning(command) && awaitsEffectOfChild(command) ? 'cancel' : 'withdraw';
  if (!command.context.has('failureStopsWork')) return 'await';
  return command.stop('failure') === 'await' ? 'await' : 'withdraw';
}

/** A publish is sent with its command, so nothing can stop it. */
function alwaysFinishes({ kind, isCleanup }: Command): boolean {
  return isCleanup || kind === 'compensate' || kind === 'publish';
}

/** Past the point of no return, a child is not cancelled, and a retry of its parent keeps its work. */
function isLeftRunning(command: Command): boolean {
  return isChild(command) && command.isPartOfSaga && command.context.hasIrreversibleWork;
}

/** A child can complete before its cancellation arrives, so a saga undoes nothing until it knows the child's end. */
function awaitChildOfSaga(child: ChildCommand): boolean {
  const { at, compensate, context, scope } = child;
  if (child.isAwaitedBySaga) return true;
  // A deploy may have changed the options of a child that a stop has waited for.
  const isNeeded =
    context.awaitedChildren.isRecorded(at) || (compensate === undefined && child.isPartOfSaga && context.isSaga);
  const isGracePeriodOver = scope?.acceptsCleanup === false;
  if (!isNeeded || isGracePeriodOver || !context.sagaRule.adopt()) return false;
  child.awaitForSaga();
  context.awaitedChildren.add(at);
  return true;
}

/** Whether the command is a child that may have had an effect, and stays open to learn it. */
function awaitsEffectOfChild(command: Command): boolean {
  return isChild(command) && command.hasStartedChild && (awaitChildOfSaga(command) || command.compensate !== undefined);
}
