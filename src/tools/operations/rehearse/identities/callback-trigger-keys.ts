// Checks that the `resolveOn` triggers of the new release give recent messages the keys that callbacks have had.
import { toError } from '../../../../core/base/errors.js';
import { pluralizeCount } from '../../../../core/base/pluralize.js';
import type { CallbackTrigger } from '../../../../workflow/define/triggers.js';
import { isSkip, requireAddress } from '../../../../workflow/triggers/trigger-address.js';
import { recordNameOf } from '../../../../workflow/storage/internal/record-kinds.js';
import { hasCallbackKey } from '../base/callback-key-lookup.js';
import { latestOf, type IdentityCheck } from './identity-check.js';
import { displayText } from '../base/tally.js';
import type { TriggerContext } from './trigger-ids.js';

/** @param triggers those of the newest version come first */
export function createCallbackKeyCheck(
  triggers: readonly CallbackTrigger[],
  { workflow, topic, stored, redact }: TriggerContext,
): IdentityCheck {
  const keyed: { readonly callback: string; readonly key: string; readonly publishTimeMs: number }[] = [];
  return {
    subject: `the keys of the callbacks of "${workflow}"`,
    async add(delivery, { publishTimeMs }, isHandled) {
      for (const trigger of triggers) {
        try {
          const key = requireAddress('key', trigger.key(delivery));
          if (isHandled && !isSkip(key)) keyed.push({ callback: trigger.callback, key, publishTimeMs });
        } catch (error) {
          if (trigger === triggers[0]) return `a trigger threw: ${toError(error).message}`;
        }
      }
      return undefined;
    },
    async finish() {
      const latest = latestOf(keyed);
      const [newest] = latest;
      if (newest === undefined) return [];
      for (const { callback, key } of latest) if (await hasCallbackKey(stored, workflow, callback, key)) return [];
      const filter = { name: recordNameOf('callbackKey', workflow), limit: 1 };
      if ((await stored.records.runs.listOutlines(filter)).length === 0) return [];
      return [
        {
          check: 'workflows',
          status: 'warning',
          message: `the trigger of callback ${JSON.stringify(newest.callback)} of "${workflow}" would give ${pluralizeCount(latest.length, 'recent message')} on ${topic} keys that no callback has had, such as ${displayText(JSON.stringify(newest.key), redact)}, so waiting runs may miss their answers`,
          identity: ['callback keys', workflow, topic, triggers.map(({ callback }) => callback)],
          count: latest.length,
          fix: 'keep the "key" function for this version, and change it in a new one',
        },
      ];
    },
  };
}
