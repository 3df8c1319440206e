// Running and recent jobs, with their progress.

/** @import {Context, Job, Tone} from './types.js' */
import {h} from './dom.js';
import {bytes, count, duration, plural, sentence, stamp} from './format.js';
import {badge, card, cell, empty, grid, here, meter} from './widgets.js';

const maxEnded = 200;

/** @type {Record<string, Tone>} */
const tones = {running: 'busy', cancelling: 'warn', done: 'good', failed: 'bad', cancelled: 'plain'};

/** @param {Context} context */
export function jobsPage({read}) {
  const jobs = read('jobs')?.jobs;
  if (!jobs) return null;
  if (jobs.length === 0) {
    return empty(
      'No jobs',
      'Backups, restores, bulk loads, splits and switchovers of the last seven days appear here.',
      here('pegasus backup create --cluster --to hdfs://HOST:PORT/PATH'),
    );
  }
  const [running, ended] = [jobs.filter((j) => !j.end_unix), jobs.filter((j) => j.end_unix)];
  return [
    running.length > 0 && card('Running', '', grid(['Job', 'Status', 'Progress', 'Started'], running.map(jobRow))),
    ended.length > 0 &&
      card(
        'Ended',
        ended.length > maxEnded && `Newest ${maxEnded} of ${plural(ended.length, 'job')}`,
        grid(['Job', 'Status', 'Result', 'Started'], ended.slice(0, maxEnded).map(jobRow)),
      ),
  ];
}

/** @param {Job} j */
function jobRow(j) {
  return h(
    'tr.job',
    {},
    cell(h('span.name', {}, j.kind === 'rehearsal' ? 'Restore test' : sentence(j.kind)), j.id),
    h('td', {}, badge(tones[j.phase] ?? 'plain', sentence(j.phase))),
    j.end_unix ? h('td', {}, sentence(j.why)) : cell(progress(j), j.why),
    cell(stamp(j.create_unix * 1000), j.end_unix && `took ${duration((j.end_unix - j.create_unix) * 1000)}`),
  );
}

/** @param {Job} j */
function progress(j) {
  if (j.total <= 0) return sentence(j.state);
  const amount =
    j.unit === 'bytes'
      ? `${bytes(j.completed)} of ${bytes(j.total)}`
      : `${count(j.completed)} of ${count(j.total)} ${j.unit ?? ''}`;
  const fraction = j.completed / j.total;
  return [`${sentence(j.state)}: ${Math.floor(100 * fraction)}%, ${amount}`, meter(fraction, 'busy')];
}
