// A retry or fork keeps the result of a step that a scope has compensated, because it expects that scope to fail again.
// This file checks that expectation: the code must not go on with such a result, and the step is not compensated twice.
import { hasEnded, type KeptTurn } from '../../../core/formats/workflow-journal.js';
import type { CancellationScope } from '../cancellation-scope.js';
import { describeCommand, type Command } from '../command.js';
import { StepCommand } from '../commands/step.js';
import type { EarlierRunHost } from './earlier-run.js';

type Host = Pick<EarlierRunHost, 'record' | 'commands' | 'block'>;

export class UndoneSteps {
  readonly #host: Host;
  /** By command number, from their kept result until their compensation is requested. */
  readonly #steps: Map<number, Command> = new Map();
  /** The compensations of those steps, which have nothing left to undo. */
  #spentCompensations: Command[] = [];

  constructor(host: Host) {
    this.#host = host;
  }

  /** Call when a command receives the result of a kept turn. */
  received(turn: KeptTurn, command: Command): void {
    if (turn.isUndone === true) this.#steps.set(command.at, command);
  }

  /** Call for each command that the code issues. */
  issued(command: Command): void {
    const undoes = command instanceof StepCommand ? command.entryFields()?.undoes : undefined;
    if (undoes === undefined || !this.#steps.has(undoes)) return;
    this.#steps.delete(undoes);
    this.#spentCompensations.push(command);
  }

  /** The open compensations that must complete without running. One that an older worker has begun must finish. */
  spentCompensations(): readonly Command[] {
    this.#spentCompensations = this.#spentCompensations.filter(
      ({ state, attempts }) => state === 'open' && attempts === 0,
    );
    return this.#spentCompensations;
  }

  /**
   * Call before new work runs. Another branch may go on while a scope only waits, as it did before its earlier failure.
   * @returns whether the workflow is blocked
   */
  blockBeforeNewWork(): boolean {
    return this.#blockIfUsed((owner) =>
      this.#host.commands.some((each) => each.state === 'open' && !isRepeatedWait(each) && owner.contains(each.scope)),
    );
  }

  /** Another branch may publish while a scope is still on its way to its earlier failure. */
  blockBeforePublish(publish: Command): boolean {
    return this.#blockIfUsed((owner) => owner.contains(publish.scope));
  }

  /** A scope that is still running when the method returns has given its results to no one. */
  blockBeforeReturn(): boolean {
    return this.#blockIfUsed(() => false);
  }

  /** @param isUsedIn decides for a step whose scope is still running */
  #blockIfUsed(isUsedIn: (owner: CancellationScope) => boolean): boolean {
    // A run that has ended must still answer queries.
    if (hasEnded(this.#host.record.status)) return false;
    const step = [...this.#steps.values()].find(({ scope }) => {
      const owner = findOwner(scope);
      return owner === undefined || (!isStopped(owner) && isUsedIn(owner));
    });
    if (step === undefined) return false;
    this.#host.block(
      `the code goes on with the result of ${describeCommand(step)}, which an earlier run has compensated; terminate the workflow, and retry it to repeat that work`,
    );
    return true;
  }
}

/** A scope that has returned leaves its steps to the enclosing scope. Returns undefined if they now belong to the run. */
function findOwner(scope: CancellationScope | undefined): CancellationScope | undefined {
  return scope?.phase === 'completed' ? findOwner(scope.parent) : scope;
}

/** A command has a place only if the earlier run issued it too. */
function isRepeatedWait({ isWait, place }: Command): boolean {
  return isWait && place !== undefined;
}

/** Such a scope is about to compensate its steps. */
function isStopped(scope: CancellationScope): boolean {
  return !scope.acceptsCommands || scope.reason !== undefined;
}
