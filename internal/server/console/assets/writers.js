// Which cluster accepts a table's writes, and the failovers that have moved them.

/** @import {Flow} from './types.js' */
import {h} from './dom.js';
import {plural, sentence, stamp} from './format.js';
import {fix} from './widgets.js';

/** @param {Flow} flow */
const findingsOf = (flow) => [flow, ...(flow.also ?? [])];

/** @param {Flow} flow */
export const writerOf = (flow) =>
  flow.writers?.join(' and ') ?? (findingsOf(flow).some((f) => f.code === 'no-writer') ? 'none' : 'unknown');

/**
 * One notice for the tables of each failover that awaits its failback.
 * @param {Flow[]} flows
 */
export function failovers(flows) {
  const found = flows.flatMap((flow) =>
    findingsOf(flow)
      .filter((f) => f.code === 'failed-over')
      .map((f) => ({...f, table: flow.table})),
  );
  return [...Map.groupBy(found, (f) => f.what)].map(([what, [first, ...rest]]) => {
    const tables = new Set([first, ...rest].map((f) => f?.table)).size;
    return h(
      'section.notice.outage.failover.warn',
      {},
      h(
        'strong',
        {},
        `Failover of ${tables > 1 ? plural(tables, 'table') : `table ${first?.table}`}`,
        first?.since && `, at ${stamp(first.since)}`,
      ),
      h('p', {}, sentence(what)),
      fix(first?.fix),
    );
  });
}
