// A data table that scrolls sideways on a narrow screen.
import type { ComponentChildren, VNode } from 'preact';

export interface Column<Row> {
  /** Empty for a column of buttons. */
  readonly header: ComponentChildren;
  readonly cell: (row: Row) => ComponentChildren;
  readonly numeric?: boolean | undefined;
}

interface TableProps<Row> {
  readonly label: string;
  readonly rows: readonly Row[];
  /** A stable key keeps the focus in its row when the rows change. */
  readonly rowKey: (row: Row) => string | number;
  readonly columns: readonly Column<Row>[];
  readonly empty?: ComponentChildren;
}

export function Table<Row>({ label, rows, rowKey, columns, empty }: TableProps<Row>): VNode {
  if (rows.length === 0 && empty !== undefined) return <>{empty}</>;
  return (
    <div class="table-scroll" tabIndex={0}>
      <table class="table" aria-label={label}>
        <thead>
          <tr>
            {columns.map(({ header, numeric }) => (
              <th scope="col" class={numeric ? 'numeric' : undefined}>
                {header || <span class="visually-hidden">Actions</span>}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={rowKey(row)}>
              {columns.map(({ cell, numeric }) => (
                <td class={numeric ? 'numeric' : undefined}>{cell(row)}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
