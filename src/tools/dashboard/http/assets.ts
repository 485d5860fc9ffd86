// The browser's files. In a source checkout they are bundled on first use. `npm run build` replaces this module with one
// that contains them.

/** The text of each file, by name. */
type Assets = Readonly<Record<string, string>>;

let assetsPromise: Promise<Assets> | undefined;

export function loadAssets(): Promise<Assets> {
  return (assetsPromise ??= bundleAssetsFromSource());
}

async function bundleAssetsFromSource(): Promise<Assets> {
  const script = new URL('../../../../scripts/dashboard-assets.mjs', import.meta.url).href;
  const { bundleAssets } = (await import(script)) as { bundleAssets: () => Promise<Assets> };
  return bundleAssets();
}
