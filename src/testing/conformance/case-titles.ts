// Gives a conformance case its title. Users skip cases by title, so a released title never changes.

export interface CaseTitleFields {
  /** A plain statement of the behaviour that the case checks. */
  readonly description: string;
  /** The title under which the case was released, if its description has been reworded since. */
  readonly releasedTitle?: string;
}

export function withStableTitle<T extends CaseTitleFields>({
  releasedTitle,
  ...rest
}: T): Omit<T, 'releasedTitle'> & { readonly title: string } {
  return { ...rest, title: releasedTitle ?? rest.description };
}
