// Draws a Mermaid diagram in the colours of the current theme.
import mermaidUrl from '@mermaid-js/tiny/dist/mermaid.tiny.js?url';
import { useData } from 'vitepress';
import { h, onMounted, ref, watch } from 'vue';

let loading;
let drawings = 0;

/** The prebuilt script is large, so it is not bundled, and only pages with a diagram load it. */
function loadMermaid() {
  loading ??= new Promise((resolve, reject) => {
    const script = Object.assign(document.createElement('script'), { src: mermaidUrl });
    script.addEventListener('load', () => resolve(globalThis.mermaid));
    script.addEventListener('error', reject);
    document.head.append(script);
  });
  return loading;
}

export const MermaidDiagram = {
  props: { source: String },
  setup(props) {
    const { isDark } = useData();
    const svg = ref('');
    async function draw() {
      const mermaid = await loadMermaid();
      mermaid.initialize({ startOnLoad: false, theme: isDark.value ? 'dark' : 'neutral' });
      svg.value = (await mermaid.render(`diagram-${++drawings}`, props.source)).svg;
    }
    onMounted(() => watch(isDark, draw, { immediate: true }));
    return () => h('figure', { class: 'diagram', innerHTML: svg.value });
  },
};
