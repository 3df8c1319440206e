// Package mirror keeps a second copy of a backup folder current, with its log.
//
// A mirror is one job that runs until it is cancelled, on the control plane's leader. Its state is the
// two folders, so a new leader compares them and goes on. Backups and log are copied side by side: a
// large backup does not delay the log.
//
// # Invariants
//
// (mirror.M1) Nothing is removed from a mirror, or replaced in it, because of what the origin lacks or
// has. Only the mirror's own retention removes, and only damaged files are replaced.
//
// (mirror.M2) What is copied was checked at the origin and read back from the mirror.
package mirror
