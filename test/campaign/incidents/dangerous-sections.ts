// Finds the sections of the incident pages that can lose, repeat or undo work, and those of them that lack a drill.
import type { PageDrills } from './drill.js';
import { commandsOf, sectionsOf, type Block, type Section } from './page.js';

const DANGEROUS_ACTION =
  /\b(retry(?! (topic|polic|letter))|cancel|terminate|skip|discard|delete|purge|reset|redrive|replay|reprocess|restore|promote|roll back)\b/i;
const LINK = /\[[^\]]*\]\([^)]*\)/g;
const QUOTE_OR_COMMENT = /'[^']*'|"[^"]*"| #.*/g;
const READ_ONLY_COMMANDS = [
  /^(npx )?pulsework (doctor|explain|find|init|rehearse|run|status|tail)\b/,
  /^(npx )?pulsework [\w-]+ (export|groups|list|show)\b/,
  /^pulsar-admin \w+ [\w-]*stats\b/,
  /^(curl|grep|jq|sort|tail|uniq|wc)\b/,
];

/** Each part of a pipeline or a list must be read-only. */
export function isReadOnly(command: string): boolean {
  const parts = command.replaceAll(QUOTE_OR_COMMENT, '').split(/&&|[|;]+/);
  return parts.every((part) => READ_ONLY_COMMANDS.some((pattern) => pattern.test(part.trim())));
}

export function changesSomething(block: Block): boolean {
  return !commandsOf(block).every(isReadOnly);
}

/** A link does not count, because the section that it leads to has the procedure. */
export function isDangerous(section: Section): boolean {
  return section.commandBlocks.some(changesSomething) || DANGEROUS_ACTION.test(section.prose.replaceAll(LINK, ''));
}

/** Returns a sentence for each dangerous section without a drill, and for each entry that no longer fits the page. */
export function coverageProblems(
  page: string,
  pageDrills: PageDrills,
  sections = sectionsOf(page, pageDrills.under),
): string[] {
  const { drills, withoutProcedure = {} } = pageDrills;
  const drilled = drills.flatMap((drill) => drill.sections);
  const excused = Object.keys(withoutProcedure);
  const problems = [...drilled, ...excused]
    .filter((heading) => !sections.some((section) => section.heading === heading))
    .map((heading) => `${page}.md has no section "${heading}"`);

  for (const section of sections) {
    const name = `"${section.heading}" in ${page}.md`;
    const needsDrill = isDangerous(section) && !drilled.includes(section.heading) && !section.says(/\buntested\b/);
    if (!excused.includes(section.heading)) {
      if (needsDrill) problems.push(`${name} has no drill`);
    } else if (!needsDrill) {
      problems.push(`${name} no longer needs its entry in withoutProcedure`);
    } else if (section.commandBlocks.some(changesSomething)) {
      problems.push(`${name} has a command that changes something, so it needs a drill`);
    }
  }
  return problems;
}
