// The first screen: outages, and what would be lost if the site were lost now. The server has judged
// each table.

/** @import {BackupFolder, Context, Copy, DataNode, Flow, Protection, TableProtection, Tone} from './types.js' */
import {h} from './dom.js';
import {count, duration, plural, sentence, stamp} from './format.js';
import {healthWarnings, outages} from './outages.js';
import {badge, card, cell, empty, fix, grid, here, muted} from './widgets.js';
import {failovers, writerOf} from './writers.js';

/** @type {Record<string, [Tone, string]>} */
const statuses = {
  protected: ['good', 'Protected'],
  'at-risk': ['warn', 'At risk'],
  unknown: ['warn', 'Unknown'],
  'local-only': ['bad', 'Local only'],
  unprotected: ['bad', 'Unprotected'],
};

/** @type {Record<string, string>} */
const kinds = {link: 'link', source: 'read-only copy', archive: 'log archive', backup: 'backup'};

/** @param {Context} context */
export function overviewPage({read}) {
  const [health, protection, nodes] = [read('health'), read('protection'), read('nodes')?.nodes];
  return [
    health && outages(health),
    protection && failovers(protection.flows),
    health && healthWarnings(health),
    protection && losses(protection, nodes),
  ];
}

/**
 * @param {Protection} protection
 * @param {DataNode[] | undefined} nodes
 */
function losses(protection, nodes) {
  if (protection.tables.length === 0) {
    return [
      empty(
        'No tables yet',
        'Once a table exists, this page shows what a loss of the site would cost.',
        here('pegasus table create users'),
      ),
      folders(protection.folders),
    ];
  }
  const linked = new Map(protection.flows.filter((f) => !f.feed).map((f) => [f.table, f]));
  const columns = ['Table', 'Status', 'Would lose', 'Duplication lag', 'Restorable to', 'Last verified restore'];
  return [
    answer(protection),
    tiles(protection, nodes),
    card(
      'Tables',
      'Worst first',
      grid(
        columns,
        protection.tables.map((t) => tableRows(t, Date.parse(protection.at), linked.get(t.table))),
      ),
    ),
    folders(protection.folders),
  ];
}

/** @param {Protection} protection */
function answer({cluster, tables}) {
  const lost = tables.filter((t) => !t.survivor && t.status !== 'unknown');
  const unknown = tables.filter((t) => t.status === 'unknown');
  const surviving = tables.filter((t) => t.survivor);
  const worstMs = surviving.reduce((ms, t) => Math.max(ms, t.survivor?.age_ms ?? 0), 0);
  const recent = worstMs > 0 ? `up to the last ${duration(worstMs)} of writes` : 'nothing';
  const troubled = tables.filter((t) => t.status === 'at-risk');
  const headline = lost.length
    ? `You would lose ${names(lost)} entirely`
    : unknown.length
      ? `The copies of ${names(unknown)} cannot be checked`
      : `You would lose ${recent}`;
  const details = [
    lost.length > 0 && unknown.length > 0 && `The copies of ${names(unknown)} cannot be checked.`,
    surviving.length > 0 &&
      surviving.length < tables.length &&
      `The other ${plural(surviving.length, 'table')} would lose ${recent}.`,
    troubled.length > 0 && `Protection is weakened for ${names(troubled)}.`,
    lost.some((t) => t.restorable) && 'Backups on the nodes’ own file systems would be lost with the site.',
  ].filter(Boolean);
  const tone = lost.length ? 'bad' : details.length || unknown.length ? 'warn' : 'good';
  return h(
    'section.answer',
    {class: tone},
    h('p.question', {}, `If ${cluster} were lost now`),
    h('h2', {}, headline),
    h(
      'p',
      {},
      details.join(' ') ||
        (unknown.length ? 'See the reasons below.' : 'Every table has a confirmed copy outside this site.'),
    ),
  );
}

/** @param {TableProtection[]} tables */
const names = (tables) => (tables.length === 1 ? `table ${tables[0]?.table}` : plural(tables.length, 'table'));

/**
 * @param {Protection} protection
 * @param {DataNode[] | undefined} nodes
 */
function tiles({tables, flows}, nodes = []) {
  /** @type {(label: string, href: string, good: number, all: number) => ReturnType<typeof h>} */
  const tile = (label, href, good, all) =>
    h(
      'a.tile',
      {href, class: all === 0 ? 'plain' : good === all ? 'good' : 'warn'},
      h('span', {}, label),
      all === 0 ? h('strong', {}, '–') : h('strong', {}, count(good), h('small', {}, ` of ${count(all)}`)),
    );
  return h(
    'div.tiles',
    {},
    tile('Tables protected', '#/', tables.filter((t) => t.status === 'protected').length, tables.length),
    tile('Tables with a verified restore', '#/backups', tables.filter((t) => t.verified).length, tables.length),
    tile('Streams keeping up', '#/links', flows.filter((f) => !f.stage).length, flows.length),
    tile('Nodes alive', '#/nodes', nodes.filter((n) => n.state === 'alive').length, nodes.length),
  );
}

/**
 * @param {TableProtection} t
 * @param {number} now
 * @param {Flow | undefined} flow of any of its links
 */
function tableRows(t, now, flow) {
  const [tone, label] = statuses[t.status] ?? ['warn', t.status];
  const problems = t.problems.map((p) => h('li', {}, h('p', {}, sentence(p.what)), fix(p.fix)));
  const warnings = (t.recoverable ?? []).flatMap((r) => r.warnings ?? []);
  problems.push(...warnings.map((w) => h('li', {}, h('p', {}, sentence(w)))));
  return [
    h(
      'tr',
      {'data-table': t.table, class: problems.length > 0 && 'continued'},
      cell(
        h('a.name', {href: `#/backups/${encodeURIComponent(t.table)}`}, t.table),
        flow && `writer: ${writerOf(flow)}`,
      ),
      h('td', {}, badge(tone, label)),
      lossCell(t),
      duplicationCell(t),
      t.restorable ? cell(stamp(t.restorable.reaches), restorableDetail(t, t.restorable)) : cell(muted('No backup')),
      t.verified ? cell(`${duration(now - Date.parse(t.verified))} ago`, stamp(t.verified)) : cell(muted('Never')),
    ),
    problems.length > 0 && h('tr.problems', {}, h('td'), h('td', {colspan: 5}, h('ul', {class: tone}, problems))),
  ];
}

/** @param {TableProtection} t */
function lossCell({status, survivor}) {
  if (!survivor)
    return cell(status === 'unknown' ? h('strong.warn', {}, 'Unknown') : h('strong.bad', {}, 'Everything'));
  if (survivor.kind === 'source') return cell(h('strong', {}, 'Nothing'), `written in ${survivor.where}`);
  return cell(h('strong', {}, `Last ${duration(survivor.age_ms)}`), `by ${kinds[survivor.kind]}`);
}

/** @param {TableProtection} t */
function duplicationCell({duplicate, links}) {
  if (!duplicate) return cell(links ? h('a', {href: '#/links'}, 'No confirmed copy') : muted('Not linked'));
  if (duplicate.kind === 'source') return cell('Read-only copy', `of ${duplicate.where}`);
  return cell(duration(duplicate.age_ms), `to ${duplicate.where}`);
}

/**
 * @param {TableProtection} t
 * @param {Copy} copy
 */
function restorableDetail(t, copy) {
  const until = t.recoverable?.find((r) => r.folder === copy.where)?.verified_until;
  const verified = until ? `verified up to ${stamp(until)}` : 'unverified';
  return `${copy.local ? 'local ' : ''}${kinds[copy.kind]}, ${duration(copy.age_ms)} ago; ${verified}`;
}

/** @param {BackupFolder[]} list */
function folders(list) {
  return (
    list.length > 0 &&
    card(
      'Backup folders',
      '',
      grid(
        ['Folder', 'State', '>Backups', 'Read at'],
        list.map((f) =>
          h(
            'tr',
            {},
            cell(h('span.path', {}, f.url), f.error ?? (f.local && 'On the nodes’ own file systems')),
            h(
              'td',
              {},
              f.state === 'ok'
                ? badge('good', 'Readable')
                : badge(f.state === 'reading' ? 'busy' : 'bad', sentence(f.state)),
            ),
            h('td.number', {}, f.state === 'ok' ? count(f.backups) : '–'),
            cell(f.checked ? stamp(f.checked) : '–'),
          ),
        ),
      ),
    )
  );
}
