// Check boxes that select the rows of a table, across its pages.
import { useState } from 'preact/hooks';
import type { Column } from './table.js';
import './selection.css';

export interface Selection {
  readonly keys: ReadonlySet<string>;
  readonly set: (keys: readonly string[], isSelected: boolean) => void;
  readonly clear: () => void;
}

const NONE: ReadonlySet<string> = new Set();

/** @param scope identifies the filters. A change empties the selection, so that it holds no row that is out of view. */
export function useSelection(scope: string): Selection {
  const [state, setState] = useState({ scope, keys: NONE });
  if (state.scope !== scope) setState({ scope, keys: NONE });
  const keys = state.scope === scope ? state.keys : NONE;
  return {
    keys,
    set: (changed, isSelected) => {
      const others = [...keys].filter((key) => !changed.includes(key));
      setState({ scope, keys: new Set(isSelected ? [...others, ...changed] : others) });
    },
    clear: () => setState({ scope, keys: NONE }),
  };
}

export function selectionColumn<Row>(
  selection: Selection,
  rows: readonly Row[],
  keyOf: (row: Row) => string,
  labelOf: (row: Row) => string = keyOf,
): Column<Row> {
  const box = (label: string, keys: readonly string[]): Column<Row>['header'] => (
    <label class="row-selector">
      <input
        type="checkbox"
        checked={keys.every((key) => selection.keys.has(key))}
        onChange={(event) => selection.set(keys, event.currentTarget.checked)}
      />
      <span class="visually-hidden">{label}</span>
    </label>
  );
  return {
    header: box('Select this page', rows.map(keyOf)),
    cell: (row) => box(`Select ${labelOf(row)}`, [keyOf(row)]),
  };
}
