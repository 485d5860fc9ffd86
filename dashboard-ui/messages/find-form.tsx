// The form that finds messages. Its filters are in the URL.
import type { VNode } from 'preact';
import { shortTopic } from '../frame/format.js';
import { Field } from '../frame/layout.js';
import { href, navigate } from '../frame/router.js';
import { SearchChoice, SearchForm, filtersOf } from '../frame/search-form.js';
import { TimeRangeFields, readFormWithRange, withRangeAsFields } from '../frame/time-range.js';

interface Props {
  readonly query: URLSearchParams;
  readonly topics: readonly string[];
  /** Also called if the filters have not changed. */
  readonly onFind: () => void;
}

export function FindForm({ query, topics, onFind }: Props): VNode {
  const filters = filtersOf(Object.fromEntries(query));
  const find = (form: FormData): void => {
    navigate(href(['messages'], filtersOf(readFormWithRange(form))));
    onFind();
  };
  return (
    <SearchForm values={withRangeAsFields(filters)} onSearch={find}>
      <Field label="Key or id">
        <input name="term" />
      </Field>
      <SearchChoice
        label="Topic"
        name="topic"
        value={filters['topic']}
        options={topics}
        all="All topics"
        textOf={shortTopic}
      />
      <TimeRangeFields />
      <button type="submit">Find</button>
    </SearchForm>
  );
}
