// Finds the defaults that the new schemas change. A sender that leaves out such a field relies on the earlier default.
import { isDeepStrictEqual } from 'node:util';
import { groupBy } from '../../../../core/base/group-by.js';
import { parseOnce } from '../../../../workflow/values/parsed-values.js';
import type { DefinitionRisk, ReplayedHistory } from './changed-durations.js';
import { isPlainData } from '../base/stand-ins.js';
import { storedValuesOf } from './stored-values.js';
import { describePath, findDifferences, showPart } from '../base/value-comparison.js';

export async function findChangedDefaults(histories: readonly ReplayedHistory[]): Promise<DefinitionRisk[]> {
  const newestFirst = histories.toSorted((a, b) => b.run.record.createdMs - a.run.record.createdMs);
  const defaults: { id: string; field: string; text: string | undefined }[] = [];
  for (const { run, execution } of newestFirst) {
    for (const { source, schema, value, parsed } of storedValuesOf(execution, run)) {
      const filled = filledPaths(value, parsed);
      const current = filled.length === 0 ? undefined : await parseOnce(schema, value);
      if (current === undefined || 'problem' in current || current.parsed?.isUnrecorded === true) continue;
      const differences = findDifferences(parsed, current.parsed?.value ?? value);
      for (const path of filled) {
        // A field that the schema has dropped is not read either.
        const changed = differences.find((each) => each.after !== undefined && isDeepStrictEqual(each.path, path));
        const text =
          changed &&
          `would change a default of ${source} from ${showPart(path, changed.before)} to ${showPart(path, changed.after)}, and the senders leave out that field`;
        defaults.push({ id: run.record.id, field: `${source} ${describePath(path)}`, text });
      }
    }
  }
  return [...groupBy(defaults, ({ field }) => field).values()].flatMap((group) => {
    // The latest values show the running release. A generated default, such as an id, differs between them.
    const [{ text }, second] = group;
    if (text === undefined || second?.text !== text) return [];
    const ids = new Set(group.filter((each) => each.text === text).map(({ id }) => id));
    return { text, ids: [...ids], fix: 'keep the default, or first let the senders set the field' };
  });
}

/** The fields that the earlier schema added to a value. */
function filledPaths(value: unknown, parsed: unknown): (string | number)[][] {
  if (!isPlainData(value) || !isPlainData(parsed)) return [];
  return Object.entries(parsed).flatMap(([name, part]) => {
    const step = Array.isArray(parsed) ? Number(name) : name;
    return value[name] === undefined ? [[step]] : filledPaths(value[name], part).map((path) => [step, ...path]);
  });
}
