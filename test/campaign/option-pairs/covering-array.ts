// Builds a covering array: few rows that together hold every pair of values that the rules allow.

/** The value of an option that a row leaves out. */
export const UNSET = 'unset';

/** The label of each option's value. */
export type Row = Readonly<Record<string, string>>;

/** Forbids every row in which each of these options has one of the listed values. */
export type Rule = Readonly<Record<string, readonly string[]>>;

/** The labels of each option's values, beginning with UNSET. */
export type Levels = Readonly<Record<string, readonly string[]>>;

function breaks(valueOf: (option: string) => string | undefined, rule: Rule): boolean {
  for (const option in rule) if (!rule[option]!.includes(valueOf(option) ?? UNSET)) return false;
  return true;
}

/** Adds the options that `row` needs in order to break no rule. Returns undefined if that is impossible. */
export function complete(row: Row, levels: Levels, rules: readonly Rule[], added: Row = {}): Row | undefined {
  const valueOf = (option: string): string | undefined => added[option] ?? row[option];
  const broken = rules.find((rule) => breaks(valueOf, rule));
  if (broken === undefined) return { ...row, ...added };
  for (const option of Object.keys(broken).filter((name) => valueOf(name) === undefined)) {
    for (const value of levels[option]!.filter((label) => !broken[option]!.includes(label))) {
      const completed = complete(row, levels, rules, { ...added, [option]: value });
      if (completed !== undefined) return completed;
    }
  }
  return undefined;
}

/** Each row starts from an uncovered pair, and gives each further option the value that covers the most new pairs. */
export function coveringArray(levels: Levels, rules: readonly Rule[], random: () => number): Row[] {
  const shuffled = <T>(items: readonly T[]): T[] =>
    items
      .map((item) => ({ item, order: random() }))
      .sort((a, b) => a.order - b.order)
      .map(({ item }) => item);
  const cells = Object.entries(levels).flatMap(([option, labels]) => labels.map((label) => ({ option, label })));
  const numbered = cells.map((cell, at) => ({ ...cell, at }));
  const byOption = Object.keys(levels).map((name) => numbered.filter(({ option }) => option === name));
  const covered = cells.map(() => new Uint8Array(cells.length));
  const restricted = new Set(rules.flatMap((rule) => Object.keys(rule)));
  const rows: Row[] = [];
  for (const first of shuffled(numbered)) {
    for (const second of numbered) {
      if (first.option === second.option || covered[first.at]![second.at] === 1) continue;
      const row: Record<string, string> = { [first.option]: first.label, [second.option]: second.label };
      // A row that breaks no rule and agrees with the values chosen so far.
      let valid = complete(row, levels, rules);
      if (valid === undefined) continue;
      const chosen = [first.at, second.at];
      for (const candidates of shuffled(byOption).filter(([cell]) => !(cell!.option in row))) {
        const ranked = shuffled(candidates)
          .map(({ at }) => ({ at, gain: chosen.reduce((sum, other) => sum + 1 - covered[at]![other]!, 0) }))
          .sort((a, b) => b.gain - a.gain);
        for (const { at } of ranked) {
          const { option, label } = cells[at]!;
          const agrees: boolean = !restricted.has(option) || (valid[option] ?? UNSET) === label;
          const next: Row | undefined = agrees ? valid : complete({ ...row, [option]: label }, levels, rules);
          if (next === undefined) continue;
          [valid, row[option]] = [next, label];
          chosen.push(at);
          break;
        }
      }
      for (const a of chosen) for (const b of chosen) covered[a]![b] = 1;
      rows.push(row);
    }
  }
  return rows;
}
