// What clients cannot do now, and what else is wrong with the cluster.

/** @import {Health} from './types.js' */
import {h} from './dom.js';
import {plural, sentence, stamp} from './format.js';
import {command, fix, here} from './widgets.js';

const maxOutages = 5;

/** @param {string[]} lines */
const list = (lines) =>
  h(
    'ul',
    {tabindex: 0},
    lines.map((line) => h('li', {}, sentence(line))),
  );

/** @param {Health} health */
export const healthWarnings = ({warnings: all = []}) =>
  all.length > 0 && h('section.notice.warnings.warn', {}, h('strong', {}, plural(all.length, 'warning')), list(all));

/** @param {Health} health */
export function outages({outages: all, problems}) {
  return [
    all
      .slice(0, maxOutages)
      .map((o) =>
        h(
          'section.notice.outage',
          {class: o.intended ? 'warn' : 'bad'},
          h('strong', {}, sentence(o.what), o.since && `, since ${stamp(o.since)}`),
          h('p', {}, sentence(o.why)),
          fix(o.fix),
          command(here(o.command)),
        ),
      ),
    all.length > maxOutages &&
      h(
        'section.notice.outage.bad',
        {},
        h('strong', {}, plural(all.length - maxOutages, 'more outage')),
        command(here('pegasus cluster health')),
      ),
    problems.length > 0 &&
      h(
        'section.notice.outage.warn',
        {},
        h('strong', {}, 'The cluster is degraded'),
        list(problems),
        command(here('pegasus cluster health')),
      ),
  ];
}
