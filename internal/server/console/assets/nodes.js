// The nodes, and the heat map of their partitions.

/** @import {Cluster, Context, DataNode} from './types.js' */
import {h} from './dom.js';
import {bytes, count, sentence, stamp} from './format.js';
import {heatMap} from './heatmap.js';
import {badge, card, cell, grid, meter, muted} from './widgets.js';

/** The used part of a disk from which it is highlighted. */
const fullDisk = 0.85;

/** @param {Context} context */
export function nodesPage({read, redraw}) {
  const [cluster, nodes, partitions] = [read('cluster'), read('nodes')?.nodes, read('partitions')?.partitions];
  if (!cluster || !nodes || !partitions) return null;
  const metaOnly = cluster.metas.filter((m) => !nodes.some((n) => n.id === m.node));
  const columns = ['Node', 'State', 'Control plane', '>Leaders', '>Replicas', 'Disk', 'Version'];
  return [
    card(
      'Nodes',
      `${nodes.filter((n) => n.state === 'alive').length} of ${nodes.length} data nodes alive`,
      grid(columns, [
        nodes.toSorted((a, b) => a.id - b.id).map((n) => nodeRow(n, cluster)),
        metaOnly.map((m) =>
          h(
            'tr',
            {},
            cell(h('span.name', {}, `Node ${m.node}`), m.client),
            h('td', {}, m.alive ? badge('good', 'Alive') : badge('bad', 'Dead')),
            cell(roleText(m)),
            h('td.muted', {colspan: 4}, 'Holds no data'),
          ),
        ),
      ]),
    ),
    partitions.length > 0 && heatMap(partitions, redraw),
  ];
}

/** @param {Cluster['metas'][number] | undefined} member */
const roleText = (member) => (!member ? muted('–') : member.leader ? 'Leader' : sentence(member.role ?? 'voter'));

/**
 * @param {DataNode} n
 * @param {Cluster} cluster
 */
function nodeRow(n, cluster) {
  const labels = Object.entries(n.labels ?? {}).map(([name, value]) => `${name}=${value}`);
  const state =
    n.state !== 'alive'
      ? badge('bad', sentence(n.state))
      : n.impaired
        ? badge('warn', 'Impaired')
        : n.draining
          ? badge('busy', 'Draining')
          : badge('good', 'Alive');
  const used = 1 - (n.free_bytes ?? 0) / (n.disk_bytes ?? 1);
  return h(
    'tr',
    {},
    cell(h('span.name', {}, `Node ${n.id}`), [n.addr, ...labels].join(' · ')),
    cell(state, n.reason ?? n.impaired),
    cell(roleText(cluster.metas.find((m) => m.node === n.id))),
    h('td.number', {}, count(n.leaders)),
    h('td.number', {}, count(n.replicas)),
    n.disk_bytes
      ? cell(
          meter(used, used > fullDisk ? 'bad' : 'busy'),
          `${bytes(n.free_bytes ?? 0)} free of ${bytes(n.disk_bytes)}`,
        )
      : cell(muted('–')),
    cell(n.version ?? muted('–'), n.started && `since ${stamp(n.started)}`),
  );
}
