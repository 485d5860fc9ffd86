// Finds the timings that Croner accepts, but reads differently from the crontab, AWS or Quartz that they may come from.
// Only new options are checked, so a stored schedule keeps its ticks.

/** The exceptions are unambiguous, and follow daylight saving time where it applies. */
const ZONE_ABBREVIATION_PATTERN = /^(?!GMT|UCT|[CEMW]ET)[A-Z]{2}T$/i;
const NUMBERED_WEEKDAY_PATTERN = /(?:^|[,+-])\d/;

/** @param timeZone one that `Intl` accepts */
export function findTimeZoneAmbiguity(timeZone: string): string | undefined {
  if (!ZONE_ABBREVIATION_PATTERN.test(timeZone)) return undefined;
  const readAs = new Intl.DateTimeFormat('en', { timeZone }).resolvedOptions().timeZone;
  return `"timeZone" is the abbreviation ${JSON.stringify(timeZone)}, which would be read as ${readAs}; use a name such as "Europe/London"`;
}

export function findCronAmbiguity(cron: string): string | undefined {
  const fields = cron.trim().split(/\s+/);
  if (fields.length < 5) return undefined;
  const dayIndex = fields.length === 5 ? 2 : 3;
  const weekdayIndex = dayIndex + 2;
  const day = fields[dayIndex] ?? '';
  const weekday = fields[weekdayIndex] ?? '';
  // AWS requires "?" in one of its day fields, which are the hour and the month of six fields here.
  if (fields.some((field, index) => field === '?' && index !== dayIndex && index !== weekdayIndex)) {
    return '"cron" has "?" outside its day fields, like an AWS expression that ends in the year, but six fields begin with the seconds; remove the year, and write "*" for "?"';
  }
  if (day === '?' && NUMBERED_WEEKDAY_PATTERN.test(weekday)) {
    return '"cron" has "?" and a numbered day of the week, but 1 is Sunday for AWS and Quartz, and Monday in a crontab; write a name such as MON';
  }
  if (mixesStepWithOtherDayField(day, weekday)) {
    return '"cron" restricts both day fields, one of them with "*/", so a crontab would need both to match; for that, put "+" before the day of the week, and to tick on either, write a range such as "1-31/2"';
  }
  return undefined;
}

/** A crontab requires both day fields to match if one of them begins with a star. Croner does so only after a plus. */
function mixesStepWithOtherDayField(day: string, weekday: string): boolean {
  const fields = [day, weekday];
  if (weekday.startsWith('+') || fields.some((field) => field === '*' || field === '?')) return false;
  return fields.some((field) => field.startsWith('*/'));
}
