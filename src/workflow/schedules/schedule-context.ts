// A schedule stores the context that plugins supply, such as a tenant, among its search attributes. Workers of every
// release give those to its runs.
import type { CreationHooks } from '../../handlers/base/creation-hooks.js';
import type { ScheduleOptions } from '../define/schedule-definition.js';
import type { StoredScheduleOptions } from './schedule-options.js';

export type ScheduleContext = Readonly<Record<string, string>>;

/** Returns the attributes that plugins would add to a start with these options. @throws the errors of plugins */
export function contextOfCaller(
  workflow: string,
  options: ScheduleOptions | undefined,
  hooks: CreationHooks | undefined,
): ScheduleContext | undefined {
  const given = options?.attributes ?? {};
  const start = hooks?.applyToEvent(workflow, { kind: 'start', attributes: given });
  const added = Object.entries(start?.attributes ?? {}).filter(([name]) => !Object.hasOwn(given, name));
  return added.length === 0 ? undefined : Object.fromEntries(added);
}

export function contextOfSchedule(options: StoredScheduleOptions | undefined): ScheduleContext | undefined {
  const { attributes = {}, contextNames } = options ?? {};
  if (contextNames === undefined) return undefined;
  return Object.fromEntries(Object.entries(attributes).filter(([name]) => contextNames.includes(name)));
}

/** The attributes of the options go before those of the context. */
export function withContext(
  options: StoredScheduleOptions,
  context: ScheduleContext | undefined,
): StoredScheduleOptions {
  if (context === undefined) return options;
  return { ...options, attributes: { ...context, ...options.attributes }, contextNames: Object.keys(context) };
}
