// Positions topics, handlers and workflows. Each connected group has its own layout, so that groups can wrap on the page.
import { Graph, graphlib, layout, type EdgeLabel, type GraphLabel, type NodeLabel, type Point } from '@dagrejs/dagre';
import type { HandlerSummary, WorkflowSummary } from '../../src/tools/operations/monitor/types.js';
import { shortSource } from './figures.js';

export interface Wiring extends Pick<
  HandlerSummary,
  'name' | 'label' | 'workflow' | 'sources' | 'outputs' | 'deadLetterTopics'
> {
  readonly showsRetries: boolean;
  readonly showsDeadLetters: boolean;
}
export type WorkflowWiring = Pick<WorkflowSummary, 'name' | 'outputs'>;
export type EdgeKind = 'message' | 'retry' | 'dead';

export interface GraphNode {
  readonly id: string;
  readonly kind: keyof typeof SIZES;
  /** The name of the topic or workflow, or else of the handler. */
  readonly name: string;
  /** Empty for retries and dead letters. */
  readonly label: string;
}

interface GraphEdge {
  readonly from: string;
  readonly to: string;
  readonly kind: EdgeKind;
}

interface Size {
  readonly width: number;
  readonly height: number;
}

export interface Group extends Size {
  /** The factor by which to shrink the group, so that it fits. */
  readonly scale: number;
  readonly nodes: readonly (GraphNode & { readonly box: Size & { readonly left: number; readonly top: number } })[];
  readonly edges: readonly { readonly kind: EdgeKind; readonly path: string }[];
}

const SIZES = {
  topic: { width: 130, height: 42 },
  handler: { width: 180, height: 50 },
  workflow: { width: 180, height: 50 },
  retry: { width: 150, height: 24 },
  dead: { width: 150, height: 24 },
} as const;

/** A generous estimate for bold text, so that a name is shown whole. */
const CHARACTER_WIDTH = 8.6;
const PADDING = 24;
const MAX_WIDTH = 640;
const MIN_COMFORTABLE_SCALE = 0.8;
/** A group that is still too wide scrolls. */
const MIN_LEGIBLE_SCALE = 0.6;

type Direction = 'LR' | 'TB';

/** The groups keep the order of their first handlers. */
export function layOut(handlers: readonly Wiring[], workflows: readonly WorkflowWiring[], maxWidth: number): Group[] {
  const nodes = new Map<string, GraphNode>();
  const edges: GraphEdge[] = [];
  const topicLabel = topicLabels([
    ...handlers.flatMap(({ sources, outputs }) => [...sources, ...outputs]),
    ...workflows.flatMap(({ outputs }) => outputs),
  ]);
  const node = (kind: GraphNode['kind'], name: string, label = kind === 'topic' ? topicLabel(name) : ''): string => {
    const id = `${kind} ${name}`;
    if (!nodes.has(id)) nodes.set(id, { id, kind, name, label });
    return id;
  };
  const workflowNode = (name: string): string => node('workflow', name, `${name} workflow`);
  const consumed = new Set(handlers.flatMap(({ sources }) => sources));
  for (const {
    name,
    label,
    workflow,
    sources,
    outputs,
    showsRetries,
    showsDeadLetters,
    deadLetterTopics,
  } of handlers) {
    const from = node('handler', name, workflow?.role === 'events' ? `${workflow.name} events` : label);
    if (workflow !== undefined) edges.push({ from, to: workflowNode(workflow.name), kind: 'message' });
    for (const topic of sources) edges.push({ from: node('topic', topic), to: from, kind: 'message' });
    for (const topic of outputs) edges.push({ from, to: node('topic', topic), kind: 'message' });
    if (showsRetries) edges.push({ from, to: node('retry', name), kind: 'retry' });
    for (const to of new Set(
      deadLetterTopics.flatMap((each) =>
        consumed.has(each) ? node('topic', each) : showsDeadLetters ? node('dead', name) : [],
      ),
    )) {
      edges.push({ from, to, kind: 'dead' });
    }
  }
  for (const { name, outputs } of workflows) {
    const from = workflowNode(name);
    for (const topic of outputs) edges.push({ from, to: node('topic', topic), kind: 'message' });
  }
  const whole = new Graph<object, object, object>();
  for (const id of nodes.keys()) whole.setNode(id);
  for (const { from, to } of edges) whole.setEdge(from, to);
  return graphlib.alg.components(whole).map((ids) =>
    fitGroup(
      [...nodes.values()].filter(({ id }) => ids.includes(id)),
      edges.filter(({ from }) => ids.includes(from)),
      maxWidth,
    ),
  );
}

/** Topics that differ only in their namespace keep it. */
function topicLabels(topics: readonly string[]): (topic: string) => string {
  const shortNames = [...new Set(topics)].map(shortSource);
  return (topic) => {
    const short = shortSource(topic);
    return shortNames.indexOf(short) === shortNames.lastIndexOf(short) ? short : topic.replace(/^persistent:\/\//, '');
  };
}

function sizeOf({ kind, label }: GraphNode): Size {
  const { width, height } = SIZES[kind];
  return { width: Math.min(MAX_WIDTH, Math.max(width, Math.ceil(label.length * CHARACTER_WIDTH) + PADDING)), height };
}

/** A chain that is too long for the width runs from top to bottom. */
function fitGroup(nodes: readonly GraphNode[], edges: readonly GraphEdge[], maxWidth: number): Group {
  const across = layOutGroup(nodes, edges, 'LR');
  const down = across.width * MIN_COMFORTABLE_SCALE > maxWidth ? layOutGroup(nodes, edges, 'TB') : across;
  const group = down.width < across.width ? down : across;
  return { ...group, scale: Math.max(MIN_LEGIBLE_SCALE, Math.min(1, maxWidth / group.width)) };
}

function layOutGroup(
  nodes: readonly GraphNode[],
  edges: readonly GraphEdge[],
  rankdir: Direction,
): Omit<Group, 'scale'> {
  const graph = new Graph<GraphLabel, NodeLabel, EdgeLabel>();
  graph.setGraph({ rankdir, nodesep: 10, edgesep: 8, ranksep: rankdir === 'LR' ? 34 : 24 });
  for (const node of nodes) graph.setNode(node.id, { ...sizeOf(node) });
  for (const { from, to } of edges) graph.setEdge(from, to, {});
  layout(graph);
  const { width = 0, height = 0 } = graph.graph();
  return {
    width,
    height,
    nodes: nodes.map((node) => {
      const { x = 0, y = 0 } = graph.node(node.id);
      const size = sizeOf(node);
      return { ...node, box: { ...size, left: x - size.width / 2, top: y - size.height / 2 } };
    }),
    edges: edges.map(({ from, to, kind }) => ({
      kind,
      path: pathOf(graph.node(from), graph.node(to), graph.edge(from, to).points ?? [], rankdir),
    })),
  };
}

/** Connects the facing sides of two nodes. A long edge follows the layout's points around the nodes between them. */
function pathOf(from: NodeLabel, to: NodeLabel, points: readonly Point[], rankdir: Direction): string {
  const [axis, extent] = rankdir === 'LR' ? (['x', 'width'] as const) : (['y', 'height'] as const);
  const direction = Math.sign((to[axis] ?? 0) - (from[axis] ?? 0));
  const moved = ({ x = 0, y = 0 }: Partial<Point>, position: number): Point => ({ x, y, [axis]: position });
  const side = (node: NodeLabel, sign: number): Point => moved(node, (node[axis] ?? 0) + (sign * node[extent]) / 2);
  let last = side(from, direction);
  let path = `M${last.x},${last.y}`;
  for (const next of [...(points.length > 3 ? points.slice(1, -1) : []), side(to, -direction)]) {
    const middle = (last[axis] + next[axis]) / 2;
    path += ` C${[moved(last, middle), moved(next, middle), next].map(({ x, y }) => `${x},${y}`).join(' ')}`;
    last = next;
  }
  return path;
}
