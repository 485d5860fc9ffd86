// The upgrade step that lists a service's patches. The release that records the data runs the service without it.
export function listedPatches(patches: { readonly current?: string[]; readonly retired?: string[] }): object {
  return process.env['IS_RECORDING'] === 'true' ? {} : { patches };
}
