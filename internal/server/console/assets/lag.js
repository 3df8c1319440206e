// The lag of each stream since the console was opened, and its chart.

/** @import {Flow, Protection} from './types.js' */
import {h} from './dom.js';
import {duration, stamp} from './format.js';

/** @typedef {{at: number, ms: number}} Sample */

const keepMs = 15 * 60_000;
/** Samples that are further apart are not joined: nothing is known of the time between them. */
const joinMs = 15_000;

/** @type {Map<string, Sample[]>} */
let history = new Map();
let recordedAt = '';
/** When the first answer was made, by the cluster's clock. */
let openedAt = Infinity;

/** @param {Flow} flow */
const keyOf = (flow) => JSON.stringify([flow.link, flow.from]);

/**
 * Returns the lag at the receiving end, or undefined if that end has not reported one.
 * @param {Flow} flow
 */
export function lagOf(flow) {
  const end = flow.feed ? flow.out : flow.in;
  return end?.reached ? end.lag_ms : undefined;
}

/** @param {Protection} protection */
export function recordLag(protection) {
  if (protection.at === recordedAt) return;
  recordedAt = protection.at;
  const at = Date.parse(protection.at);
  openedAt = Math.min(openedAt, at);
  history = new Map(
    protection.flows.map((flow) => {
      const kept = (history.get(keyOf(flow)) ?? []).filter((s) => s.at > at - keepMs && s.at < at);
      const ms = lagOf(flow);
      return [keyOf(flow), ms === undefined ? kept : [...kept, {at, ms}]];
    }),
  );
}

/**
 * Returns a round number of milliseconds above a lag.
 * @param {number} ms
 */
function ceiling(ms) {
  const steps = [2, 4, 10, 20, 40, 120, 240, 600, 1200, 2400, 7200].map((seconds) => seconds * 1000);
  return steps.find((step) => step >= ms * 1.1) ?? Math.ceil((ms * 1.1) / 7_200_000) * 7_200_000;
}

/** @param {Flow} flow */
export function lagChart(flow) {
  const samples = history.get(keyOf(flow)) ?? [];
  const end = Date.parse(recordedAt);
  const start = Math.max(openedAt, end - keepMs);
  const period = start === openedAt ? 'since this tab was opened' : `in the last ${duration(keepMs)}`;
  const top = ceiling(Math.max(0, ...samples.map((s) => s.ms)));
  /** @type {Array<Array<{x: number, y: number}>>} */
  const runs = [];
  samples.forEach((s, i) => {
    if (s.at - (samples[i - 1]?.at ?? -Infinity) > joinMs) runs.push([]);
    runs.at(-1)?.push({x: (100 * (s.at - start)) / Math.max(1, end - start), y: 100 * (1 - s.ms / top)});
  });
  const newest = runs.at(-1)?.at(-1);
  const shapes = runs.map((run) => {
    const line = `M${run.map((p) => `${p.x.toFixed(2)} ${p.y.toFixed(2)}`).join('L')}h0`;
    return [h('path.area', {d: `${line}V100H${run[0]?.x}z`}), h('path.line', {d: line})];
  });
  return h(
    'div.chart',
    {role: 'img', 'aria-label': `Lag of ${flow.link} from ${flow.from} ${period}`},
    h(
      'div.y',
      {},
      [top, top / 2].map((ms) => h('span', {}, duration(ms))),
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
