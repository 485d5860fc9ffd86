// The upgrade step that lists a service's patches. Releases up to 1.9.0 have recorded their data without it.
interface Patches {
  readonly current?: string[];
  readonly retired?: string[];
}

export function listedPatches(patches: Patches): object {
  return process.env['IS_RECORDING'] === 'true' && !listsEveryPatch() ? {} : { patches };
}

/** For a workflow whose runs from releases up to 1.9.0 must continue although their patch is still not listed. */
export function patchesOfLaterReleases(patches: Patches): object {
  return listsEveryPatch() ? { patches } : {};
}

/** The services from 2.0.0 on set this. */
function listsEveryPatch(): boolean {
  return process.env['LISTS_EVERY_PATCH'] === 'true';
}
