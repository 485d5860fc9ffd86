// The filters of the workflow list: how the URL holds them, the form that edits them, and their description.
import type { VNode } from 'preact';
import { formatTime } from '../frame/format.js';
import { Field } from '../frame/layout.js';
import { href, navigate } from '../frame/router.js';
import { SearchChoice, SearchForm, filtersOf, submitSearch, type Filters } from '../frame/search-form.js';
import { TimeRangeFields, readFormWithRange, withRangeAsFields } from '../frame/time-range.js';
import { ATTRIBUTE, STATUS_TONES } from './labels.js';

const WORDS_BY_FILTER: Readonly<Record<string, (value: string) => string>> = {
  id: (id) => `id "${id}"`,
  name: (name) => `type ${name}`,
  status: (status) => `status ${status}`,
  failing: () => 'with a failing step',
  sinceMs: (ms) => `started since ${formatTime(Number(ms))}`,
  untilMs: (ms) => `started before ${formatTime(Number(ms))}`,
};

/** Ignores the parameters that the form cannot show. */
export function readFilters(query: URLSearchParams): Filters {
  const fields = Object.fromEntries(Object.keys(WORDS_BY_FILTER).map((name) => [name, query.get(name)]));
  const failing = query.get('failing') === 'true' ? 'true' : undefined;
  return { ...filtersOf({ ...fields, failing }), ...Object.fromEntries(attributesOf(Object.fromEntries(query))) };
}

function attributesOf(filters: Filters): (readonly [string, string])[] {
  return Object.entries(filters).filter(([key]) => key.startsWith(ATTRIBUTE));
}

/** For a dialog that changes all matches. */
export function AppliedFilters({ filters }: { readonly filters: Filters }): VNode {
  const words = Object.entries(filters).map(
    ([key, value]) => WORDS_BY_FILTER[key]?.(value) ?? `attribute ${key.slice(ATTRIBUTE.length)}=${value}`,
  );
  return (
    <p>
      <strong>Filter:</strong> {words.join(', ') || 'none, so workflows of every type and age match'}
    </p>
  );
}

export function FilterForm({
  filters,
  names,
}: {
  readonly filters: Filters;
  readonly names: readonly string[];
}): VNode {
  const attributes = attributesOf(filters);
  const search = (form: FormData): void => {
    const { attribute = '', ...fields } = readFormWithRange(form);
    const [name, value = ''] = String(attribute).split(/=(.*)/);
    const added = name && { [ATTRIBUTE + name.trim()]: value.trim() };
    navigate(href(['workflows'], { ...filtersOf(fields), ...Object.fromEntries(attributes), ...added }));
  };
  return (
    <SearchForm class="workflow-search" values={withRangeAsFields(filters)} onSearch={search}>
      <Field label="Id">
        <input name="id" placeholder="Exact id" />
      </Field>
      <SearchChoice label="Workflow" name="name" value={filters['name']} options={names} />
      <SearchChoice label="Status" name="status" value={filters['status']} options={Object.keys(STATUS_TONES)} />
      <Field label="Attribute">
        <input name="attribute" placeholder="name=value" pattern="\s*[^=\s][^=]*=.*" title="name=value" />
      </Field>
      <TimeRangeFields />
      <label class="row workflow-failing">
        <input type="checkbox" name="failing" value="true" onChange={submitSearch} />
        Has a failing step
      </label>
      <button type="submit" class="primary">
        Search
      </button>
      {attributes.map(([key, value]) => (
        <a key={key} class="button workflow-filter" href={href(['workflows'], { ...filters, [key]: undefined })}>
          <span class="visually-hidden">Remove </span>
          {key.slice(ATTRIBUTE.length)}={value} <span aria-hidden="true">×</span>
        </a>
      ))}
      {Object.keys(filters).length > 0 && (
        <a class="button" href={href(['workflows'])}>
          Clear
        </a>
      )}
    </SearchForm>
  );
}
