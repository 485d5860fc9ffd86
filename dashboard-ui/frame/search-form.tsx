// A search form whose state is the URL. It shows the filters that apply, or says that it has been edited.
import type { ComponentChildren, VNode } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { Field } from './layout.js';
import { address } from './router.js';
import { Store, useStore } from './store.js';
import { trimForm } from './trimmed-form.js';
import './search-form.css';

export type Filters = Readonly<Record<string, string>>;

/** Whether the page's search form shows something other than the filters that apply. */
const isEdited = new Store(false);

/** Leaves out the empty values, which filter nothing. */
export function filtersOf(values: Readonly<Record<string, string | number | null | undefined>>): Filters {
  const entries = Object.entries(values).map(([name, value]) => [name, String(value ?? '')] as const);
  return Object.fromEntries(entries.filter(([, value]) => value !== ''));
}

interface SearchFormProps {
  /** The applied value of each field, by the field's name. A missing field is empty. */
  readonly values: Filters;
  /** Must put the fields into the URL. Their text is trimmed. */
  readonly onSearch: (form: FormData) => void;
  readonly class?: string | undefined;
  readonly children: ComponentChildren;
}

export function SearchForm({ values, onSearch, class: className = '', children }: SearchFormProps): VNode {
  const form = useRef<HTMLFormElement>(null);
  const [searchCount, setSearchCount] = useState(0);
  const applied = useRef('');
  useLayoutEffect(() => {
    if (form.current === null) return undefined;
    fill(form.current, values);
    applied.current = contentOf(form.current);
    return () => isEdited.set(false);
  }, [useStore(address), searchCount]);
  // Half a date has no value and causes no input event, but it makes the form invalid.
  const compare = ({ currentTarget }: { readonly currentTarget: HTMLFormElement }): void =>
    isEdited.set(currentTarget.matches(':invalid') || contentOf(currentTarget) !== applied.current);
  const submit = (event: Event): void => {
    event.preventDefault();
    onSearch(trimForm(new FormData(event.target as HTMLFormElement)));
    setSearchCount(searchCount + 1);
  };
  return (
    <form
      ref={form}
      class={`toolbar ${className}`}
      role="search"
      onSubmit={submit}
      onInput={compare}
      onFocusOut={compare}
    >
      {children}
      {useStore(isEdited) && (
        <span class="search-edited" role="status">
          Not applied yet
        </span>
      )}
    </form>
  );
}

function fill(form: HTMLFormElement, values: Filters): void {
  for (const field of form.querySelectorAll<HTMLInputElement | HTMLSelectElement>('input, select')) {
    if (field instanceof HTMLInputElement && field.type === 'checkbox') field.checked = field.name in values;
    else field.value = values[field.name] ?? '';
  }
}

function contentOf(form: HTMLFormElement): string {
  return JSON.stringify([...new FormData(form)]);
}

/** For a field that applies at once. It applies the other fields too. */
export function submitSearch({
  currentTarget,
}: {
  readonly currentTarget: HTMLInputElement | HTMLSelectElement;
}): void {
  currentTarget.form?.requestSubmit();
}

interface ChoiceProps {
  readonly label: string;
  readonly name: string;
  /** The applied value. It is offered even if `options` lacks it, so that the form can show it. */
  readonly value: string | undefined;
  readonly options: readonly string[];
  /** The text of the option that filters nothing. */
  readonly all?: string | undefined;
  readonly textOf?: ((option: string) => string) | undefined;
}

export function SearchChoice({ label, name, value, options, all = 'All', textOf = String }: ChoiceProps): VNode {
  const select = useRef<HTMLSelectElement>(null);
  const offered = value === undefined || options.includes(value) ? options : [...options, value];
  // The browser may choose another option when the options arrive or move.
  useLayoutEffect(() => {
    if (select.current !== null) select.current.value = value ?? '';
  }, [JSON.stringify(offered)]);
  return (
    <Field label={label}>
      <select ref={select} name={name} onChange={submitSearch}>
        <option value="">{all}</option>
        {offered.map((option) => (
          <option key={option} value={option}>
            {textOf(option)}
          </option>
        ))}
      </select>
    </Field>
  );
}

/** Disables the buttons that act on the matches of a search while its form is edited. */
export function WhenApplied({ children }: { readonly children: ComponentChildren }): VNode {
  return (
    <fieldset class="when-applied" disabled={useStore(isEdited)}>
      {children}
    </fieldset>
  );
}
