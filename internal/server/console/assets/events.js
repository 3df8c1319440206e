// What has changed in the cluster, with who and when.

/** @import {Context} from './types.js' */
import {h} from './dom.js';
import {plural, sentence, stamp} from './format.js';
import {card, cell, empty, grid, here, muted} from './widgets.js';

/** @param {Context} context */
export function eventsPage({read}) {
  const list = read('events');
  if (!list) return null;
  const rows = list.events
    .toReversed()
    .map((e) =>
      h(
        'tr.event',
        {},
        cell(stamp(e.time)),
        cell(sentence(e.kind)),
        h('td', {}, sentence(e.what)),
        h('td', {}, e.by ?? muted('The cluster')),
      ),
    );
  const aside = list.more && `Newest ${plural(rows.length, 'event')}; pegasus events lists older ones`;
  return [
    !list.stored &&
      h(
        'div.notice.warn',
        {},
        h('strong', {}, 'Earlier events may be missing'),
        h('p', {}, 'Until the upgrade is finalized, the log starts anew with each leader of the control plane.'),
      ),
    rows.length > 0
      ? card('Events', aside, grid(['Time', 'Kind', 'What', 'By'], rows))
      : empty(
          'No events',
          'Changes of tables, nodes, links, access and jobs appear here.',
          here('pegasus events --follow'),
        ),
  ];
}
