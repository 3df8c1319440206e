// A line chart over time.

import {h} from './dom.js';
import {stamp} from './format.js';

/**
 * @typedef {object} Chart
 * @property {string} title for screen readers
 * @property {string} period
 * @property {Array<{at: number, value: number}>} samples oldest first
 * @property {number} start
 * @property {number} end
 * @property {number} top of the axis
 * @property {number} joinMs samples that are further apart are not joined: nothing is known between them
 * @property {(value: number) => string} label
 */

/** @param {Chart} options */
export function chart({title, period, samples, start, end, top, joinMs, label}) {
  /** @type {Array<Array<{x: number, y: number}>>} */
  const runs = [];
  samples.forEach((s, i) => {
    if (s.at - (samples[i - 1]?.at ?? -Infinity) > joinMs) runs.push([]);
    runs.at(-1)?.push({x: (100 * (s.at - start)) / Math.max(1, end - start), y: 100 * (1 - s.value / top)});
  });
  const newest = runs.at(-1)?.at(-1);
  const shapes = runs.map((run) => {
    const line = `M${run.map((p) => `${p.x.toFixed(2)} ${p.y.toFixed(2)}`).join('L')}h0`;
    return [h('path.area', {d: `${line}V100H${run[0]?.x}z`}), h('path.line', {d: line})];
  });
  return h(
    'div.chart',
    {role: 'img', 'aria-label': `${title} ${period}`},
    h(
      'div.y',
      {},
      [top, top / 2].map((value) => h('span', {}, label(value))),
      h('span', {}, '0'),
    ),
    h(
      'svg',
      {viewBox: '0 0 100 100', preserveAspectRatio: 'none'},
      [0, 50, 100].map((y) => h('line', {x1: 0, x2: 100, y1: y, y2: y})),
      shapes,
      newest && h('path.dot', {d: `M${newest.x} ${newest.y}h0`}),
    ),
    h(
      'div.x',
      {},
      [stamp(start).slice(11), period, stamp(end).slice(11)].map((text) => h('span', {}, text)),
    ),
  );
}
