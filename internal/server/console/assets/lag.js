// The lag of each stream since the console was opened, and its chart.

/** @import {Flow, Protection} from './types.js' */
import {chart} from './chart.js';
import {duration} from './format.js';

/** @typedef {{at: number, value: number}} Sample in milliseconds */

const keepMs = 15 * 60_000;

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
      return [keyOf(flow), ms === undefined ? kept : [...kept, {at, value: ms}]];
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
  const top = ceiling(Math.max(0, ...samples.map((s) => s.value)));
  const title = `Lag of ${flow.link} from ${flow.from}`;
  return chart({title, period, samples, start, end, top, joinMs: 15_000, label: duration});
}
