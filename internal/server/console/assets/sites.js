// The diagram of this cluster, the clusters that it is linked with, and the topics of its feeds.

/** @import {Flow, Protection} from './types.js' */
import {h} from './dom.js';
import {duration, plural} from './format.js';
import {lagOf} from './lag.js';

/** @param {Protection} protection */
export function sitesDiagram({cluster, flows, tables}) {
  const others = Map.groupBy(flows, (f) => (f.from === cluster ? f.to : f.from));
  const rows = [...others].map(([name, shared]) => [
    h(
      'div.arrows',
      {},
      arrow(
        'out',
        shared.filter((f) => f.from === cluster),
      ),
      arrow(
        'in',
        shared.filter((f) => f.from !== cluster),
      ),
    ),
    farSite(name, shared),
  ]);
  return h(
    'div.sites',
    {},
    h(
      'div.site.own',
      {style: `grid-row: span ${others.size}`},
      h('span', {}, 'This cluster'),
      h('strong', {}, cluster),
      h('span', {}, plural(tables.length, 'table')),
    ),
    rows,
  );
}

/**
 * @param {string} name
 * @param {Flow[]} flows
 */
function farSite(name, flows) {
  const feeds = flows.every((f) => f.feed);
  const silent = !feeds && flows.every((f) => !(f.to === name ? f.in : f.out));
  const tables = plural(new Set(flows.map((f) => f.table)).size, 'table');
  return h(
    'div.site',
    {class: silent && 'silent'},
    h('span', {}, feeds ? 'Change feed' : 'Linked cluster'),
    h('strong', {}, name),
    h('span', {}, silent ? 'No report' : tables),
  );
}

/**
 * One arrow stands for all streams in a direction, and shows the worst of them.
 * @param {'in' | 'out'} direction
 * @param {Flow[]} flows
 */
function arrow(direction, flows) {
  if (flows.length === 0) return null;
  const blocked = flows.filter((f) => f.stage).length;
  const lags = flows.map(lagOf).filter((ms) => ms !== undefined);
  const label = [
    plural(flows.length, 'stream'),
    blocked > 0 && `${blocked} held up`,
    lags.length === flows.length ? `lag ${duration(Math.max(...lags))}` : 'lag unknown',
  ]
    .filter(Boolean)
    .join(' · ');
  return h('div.arrow', {class: `${direction} ${blocked > 0 ? 'bad' : 'good'}`}, h('span', {}, label));
}
