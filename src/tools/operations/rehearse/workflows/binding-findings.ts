// Asks the resolvers whether they could create each class. `isScoped` plans the dependencies, and creates no instance.
import { ConfigurationError, toError } from '../../../../core/base/errors.js';
import type { HandlerClass } from '../../../../core/handler/handler-definition.js';
import type { HandlerResolver } from '../../../../handlers/plan/handler-resolver.js';
import type { StartPlan } from '../../../../handlers/plan/start-checks.js';
import type { PulseworkConfig } from '../../config.js';
import { bindUnconnectedRefs } from '../../references.js';
import { withinCallTimeout } from '../base/stored-workflows.js';
import { displayText } from '../base/tally.js';
import type { PartialReport, RehearsalFinding } from '../base/types.js';

export async function checkBindings(config: PulseworkConfig, start: StartPlan): Promise<PartialReport> {
  const { resolve, workflows, onStart } = config;
  const classes: (readonly [HandlerClass, HandlerResolver | undefined])[] = [
    ...start.classes.map(({ handlerClass }) => [handlerClass, resolve] as const),
    ...(workflows?.definitions ?? []).flatMap((each) =>
      typeof each === 'function' ? [[each as HandlerClass, workflows?.resolve ?? resolve] as const] : [],
    ),
  ];
  const findings: RehearsalFinding[] = [];
  const unplanned: string[] = [];
  if (classes.length > 0) await bindUnconnectedRefs(config);
  for (const [each, resolver] of classes) {
    if (resolver === undefined) continue;
    try {
      if (typeof resolver === 'function' || resolver.isScoped === undefined) unplanned.push(each.name);
      else {
        await withinCallTimeout(
          'planning the class',
          Promise.resolve(resolver.isScoped(each as never, false)),
          start.options,
        );
      }
    } catch (error) {
      // `onStart` may add bindings, and a rehearsal does not run it.
      const isCertain = error instanceof ConfigurationError && onStart === undefined;
      const cause = error instanceof ConfigurationError ? error.problems.join('; ') : toError(error).message;
      findings.push({
        check: 'handlers',
        status: isCertain ? 'error' : 'warning',
        message: `the workers ${isCertain ? 'would' : 'may'} not start: ${displayText(cause, workflows?.redact)}`,
        fix: `bind every dependency of class ${each.name}`,
      });
    }
  }
  const notChecked = `the dependencies of ${unplanned.join(', ')}, because "resolve" cannot list them without an instance`;
  return { findings, notChecked: unplanned.length === 0 ? [] : [notChecked] };
}
