// Draws the backups and restorable ranges of a table along a time axis.

/** @import {Lane, Timeline} from './types.js' */
import {h} from './dom.js';
import {percent, plural, stamp} from './format.js';
import {badge} from './widgets.js';

/** @typedef {{start: number, end: number}} Axis */

const minute = 60_000;
const tickSteps = [1 / 6, 0.5, 1, 5, 15, 30, 60, 180, 360, 720, 1440, 2880, 10080, 43200].map((m) => m * minute);
const maxTicks = 8;
const explainedGaps = 3;

/**
 * @param {Timeline} timeline
 * @param {number} spanMs Infinity for all backups
 * @returns {Axis}
 */
export function axisOf(timeline, spanMs) {
  const end = Date.parse(timeline.at);
  const oldest = Math.min(end, ...timeline.lanes.map((lane) => Date.parse(lane.backups[0]?.at ?? timeline.at)));
  return {start: end - (spanMs === Infinity ? Math.max(minute, (end - oldest) * 1.04) : spanMs), end};
}

/**
 * @param {Axis} axis
 * @param {number} at
 */
const offset = (axis, at) => percent((at - axis.start) / (axis.end - axis.start));

/** @param {Axis} axis */
export function axisTicks(axis) {
  const span = axis.end - axis.start;
  const step = tickSteps.find((s) => span / s <= maxTicks) ?? span / maxTicks;
  const [from, to] =
    step < minute ? [11, 19] : span <= 1440 * minute ? [11, 16] : step < 1440 * minute ? [5, 16] : [0, 10];
  const ticks = [];
  for (let at = Math.ceil((axis.start + span / 30) / step) * step; at < axis.end - span / 15; at += step) {
    ticks.push(h('span', {style: `left: ${offset(axis, at)}`}, stamp(at).slice(from, to)));
  }
  return h('div.ticks', {}, ticks, h('span.now', {}, 'now'));
}

/**
 * @param {Lane} lane
 * @param {Axis} axis
 * @param {number | undefined} picked the time that is picked in this lane
 * @param {(at: number) => void} pick
 */
export function laneView(lane, axis, picked, pick) {
  /** @type {(kind: string, label: string, range: {from: string, to: string}) => ReturnType<typeof h> | false} */
  const band = (kind, label, {from, to}) =>
    Date.parse(to) > axis.start &&
    h('div', {
      class: kind,
      title: `${label}: ${stamp(from)} to ${stamp(to)}`,
      style: `left: ${offset(axis, Date.parse(from))}; right: calc(100% - ${offset(axis, Date.parse(to))})`,
    });
  const marks = lane.backups
    .filter((b) => Date.parse(b.at) >= axis.start)
    .map((b) =>
      h('div.mark', {
        class: b.damage && 'damaged',
        title: `Backup ${b.id}`,
        style: `left: ${offset(axis, Date.parse(b.at))}`,
        onclick(/** @type {MouseEvent} */ event) {
          event.stopPropagation();
          pick(Date.parse(b.at));
        },
      }),
    );
  /** @param {MouseEvent & {currentTarget: HTMLElement}} event */
  const onclick = (event) => {
    const box = event.currentTarget.getBoundingClientRect();
    pick(Math.floor((axis.start + ((axis.end - axis.start) * (event.clientX - box.left)) / box.width) / 1000) * 1000);
  };
  return h(
    'div.lane',
    {},
    h(
      'div.label',
      {},
      h('span.path', {}, lane.folder),
      h(
        'span.muted',
        {},
        `${lane.source} (id ${lane.table_id}) · ${plural(lane.backups.length + (lane.omitted ?? 0), 'backup')}`,
      ),
      lane.former && badge('warn', 'Earlier table with this name'),
      lane.local && badge('warn', 'Would be lost with this site'),
    ),
    h(
      'div.track',
      {onclick},
      h(
        'div',
        {},
        lane.ranges.map((r) => band('range', 'Restorable', r)),
        lane.gaps.map((r) => band('gap', 'Gap', r)),
      ),
      h('div', {}, marks),
      picked !== undefined && picked >= axis.start && h('div.cursor', {style: `left: ${offset(axis, picked)}`}),
    ),
  );
}

/**
 * Says why the newest gaps of a lane cannot be restored.
 * @param {Lane} lane
 * @param {Axis} axis
 */
export const gapNotes = (lane, axis) =>
  lane.gaps
    .filter((g) => Date.parse(g.to) > axis.start)
    .slice(-explainedGaps)
    .map((g) => {
      const why = g.why.includes(lane.folder) ? g.why : `${lane.folder}: ${g.why}`;
      return h('p.gap-note.warn', {}, `Gap from ${stamp(g.from)} to ${stamp(g.to)}: ${why}`);
    });

export const legend = () =>
  h(
    'div.legend',
    {},
    [
      ['mark', 'Backup'],
      ['range', 'Any time can be restored'],
      ['gap', 'Gap in the log archive'],
    ].map(([kind, text]) => h('span', {}, h('i', {class: kind}), text)),
  );
