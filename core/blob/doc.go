// Package blob is the port to remote files: the folder on HDFS or on a file system that backups, log archives and bulk loads are
// kept in. Its adapters are blob/hdfs and blob/local; blob/blobtest is the suite that each of them passes.
//
// A file is written once, whole, and never changed: it can be read, listed and removed. What is promised of every Store:
//
//	(B1) Whole or not at all. A name becomes visible (to Open, Stat and List, of every process) in one moment, with all of its content,
//	     which is durable by then. Whatever fails or dies before leaves nothing under that name.
//	(B2) Exclusive. Of several Creates of one name one succeeds, and the others get fs.ErrExist: the storage decides, not a look beforehand.
//	(B3) True. Create compares what the storage holds with what it wrote before the name becomes visible. A reader gets the bytes that
//	     were written or an error, never fewer bytes with io.EOF.
//	(B4) Bounded. Every call ends when its context does, and every step of it has a deadline of its own: a server that does not answer
//	     is an error. What was begun is cleaned up in the background; Close waits for that.
//	(B5) Temporary names, renames and the repetition of what failed are the adapter's business. Temporary files are never listed, and
//	     the next user of the folder removes those that a dead process has left.
//
// The Store errs with fs.ErrExist, fs.ErrNotExist, fs.ErrPermission, fs.ErrInvalid (a name or a range that cannot be), fs.ErrClosed,
// errors.ErrUnsupported (what the folder is cannot be used at all), ErrFull, ErrReadOnly, ErrCorrupt and
// ErrUnavailable: use errors.Is.
package blob
