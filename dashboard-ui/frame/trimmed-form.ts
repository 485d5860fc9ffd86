/** Copies a form's values without the spaces around them, which a paste often brings along. */
export function trimForm(form: FormData): FormData {
  const trimmed = new FormData();
  for (const [name, value] of form) trimmed.set(name, (value as string).trim());
  return trimmed;
}
