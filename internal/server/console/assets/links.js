// Links and change feeds: the diagram, and the lag and diagnosis of each direction.

/** @import {Context, Flow, LinkSide, Tone} from './types.js' */
import {h} from './dom.js';
import {bytes, count, duration, sentence, stamp} from './format.js';
import {lagChart, lagOf} from './lag.js';
import {pairCard} from './pair.js';
import {sitesDiagram} from './sites.js';
import {badge, card, empty, fix} from './widgets.js';
import {failovers, writerOf} from './writers.js';

/** @type {Record<string, Tone>} by severity */
const tones = {notice: 'plain', warning: 'warn'};

/** @param {Context} context */
export function linksPage({read, readOptional}) {
  const protection = read('protection');
  if (!protection) return null;
  const pair = readOptional('pair')?.pair;
  if (protection.flows.length === 0) {
    if (pair) return pairCard(pair);
    return empty(
      'No links',
      'A pair duplicates all tables to another cluster through Kafka.',
      'pegasus site pair WRITER STANDBY --kafka HOST:PORT',
    );
  }
  const blockedFirst = protection.flows.toSorted((a, b) => Number(!a.stage) - Number(!b.stage));
  return [
    failovers(protection.flows),
    pair && pairCard(pair),
    card('Sites', '', sitesDiagram(protection)),
    blockedFirst.map(flowCard),
  ];
}

/** @param {Flow} flow */
function flowCard(flow) {
  const lag = lagOf(flow);
  const backlog = Object.entries(flow.behind_entries ?? {})
    .map(([stage, n]) => `${stage} ${count(n)}`)
    .join(', ');
  const error = flow.stage ? newestError(flow) : undefined; // a link that keeps up has recovered from it
  const title = [flow.link, h('small', {}, `${flow.from} → ${flow.to} · table ${flow.table}`)];
  const also = flow.also ?? [];
  const flowing = also.some((f) => f.severity !== 'notice')
    ? badge('warn', 'Needs attention')
    : badge('good', 'Keeps up');
  return card(
    title,
    flow.stage ? badge('bad', `Blocked at: ${flow.stage}`) : flowing,
    h(
      'div.flow',
      {},
      h(
        'div',
        {},
        h('p.lag', {}, 'Lag ', h('strong', {}, lag === undefined ? 'unknown' : duration(lag))),
        lagChart(flow),
      ),
      h(
        'div.diagnosis',
        {},
        h('p.cause', {}, sentence(flow.what)),
        fix(flow.fix),
        also.map((f) => [
          h('p.finding', {}, badge(tones[f.severity] ?? 'bad', sentence(f.severity)), ' ', sentence(f.what)),
          f.fix !== flow.fix && fix(f.fix),
        ]),
        h(
          'dl',
          {},
          !flow.feed && fact('Writer', writerOf(flow)),
          fact('Source', sideText(flow.out)),
          !flow.feed && fact('Target', sideText(flow.in)),
          fact('Backlog', backlog),
          fact('Published', flow.out && `${bytes(flow.out.bytes)} in ${count(flow.out.records)} records`),
          fact('Conflicts', flow.in && count(flow.in.conflicts)),
          fact('Retention left', retentionText(flow.out)),
          fact('Last error', error && `${error.last_error} (${stamp(error.last_error_unix_ms ?? 0)})`),
          flow.notes.map((note) => fact('Note', sentence(note))),
        ),
      ),
    ),
  );
}

/** @param {Flow} flow */
const newestError = (flow) =>
  [flow.out?.last_error, flow.in?.last_error]
    .filter((e) => e !== undefined)
    .toSorted((a, b) => (a.last_error_unix_ms ?? 0) - (b.last_error_unix_ms ?? 0))
    .at(-1);

/**
 * @param {string} name
 * @param {string | undefined} value
 */
const fact = (name, value) => value && [h('dt', {}, name), h('dd', {}, value)];

/** @param {LinkSide | undefined} side */
function sideText(side) {
  if (!side) return 'No report';
  return (
    Object.entries(side.states)
      .map(([state, n]) => `${count(n)} ${state}`)
      .join(', ') || side.state
  );
}

/** @param {LinkSide | undefined} side */
function retentionText(side) {
  const {bytes_left: size, seconds_left: seconds, unknown} = side?.retention ?? {};
  if (unknown) return 'unknown';
  return [size !== undefined && bytes(size), seconds !== undefined && duration(seconds * 1000)]
    .filter(Boolean)
    .join(', ');
}
