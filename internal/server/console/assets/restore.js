// What a picked time can be restored from. The server has quoted each lane's command; this adds only
// a backup's ID or a time, which need no quotes.

/** @import {Lane, LaneBackup} from './types.js' */

/**
 * @typedef {object} Restore
 * @property {LaneBackup} backup the newest intact one up to the time
 * @property {boolean} replays the log archive leads from it to the time
 */

/**
 * @param {Lane} lane
 * @param {number} at milliseconds since 1970
 * @returns {Restore | undefined} nothing if there is no backup up to then
 */
export function restoreAt(lane, at) {
  // Date.parse drops microseconds, so a time that equals a backup's may be just before it.
  const earlier = lane.backups.filter((b) => Date.parse(b.at) <= at);
  const backup = earlier.findLast((b) => !b.damage);
  if (!backup) return undefined;
  const covered = lane.ranges.some((r) => Date.parse(r.from) < at && at < Date.parse(r.to));
  return {backup, replays: covered && backup === earlier.at(-1) && Date.parse(backup.at) < at};
}

/**
 * @param {Lane} lane
 * @param {Restore} restore
 * @param {number} at
 * @param {'--exact' | '--at'} flag
 */
export const restoreCommand = (lane, restore, at, flag) =>
  `${lane.command} ${restore.replays ? `${flag} ${new Date(at).toISOString()}` : `--backup ${restore.backup.id}`}`;

/**
 * Returns the newest time that a lane can restore.
 * @param {Lane} lane
 */
export function newestTime(lane) {
  const logEnd = Date.parse(lane.ranges.at(-1)?.to ?? '') - 1;
  return Math.max(Date.parse(lane.backups.at(-1)?.at ?? '') || 0, logEnd || 0);
}

/**
 * Reads a time in UTC, such as 2026-12-01 10:14:59.
 * @param {string} text
 * @returns {number} NaN if it is none
 */
export function parseTime(text) {
  const [, day, time] = /^(\d{4}-\d\d-\d\d)[ T](\d\d:\d\d(?::\d\d(?:\.\d{1,3})?)?)Z?$/.exec(text.trim()) ?? [];
  const at = Date.parse(`${day}T${time}Z`);
  return at && new Date(at).toISOString().startsWith(`${day}`) ? at : NaN; // browsers accept February 30
}
