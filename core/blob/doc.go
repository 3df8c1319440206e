// Package blob is the interface to remote storage: the folder, on HDFS, S3 or a file system, that
// holds backups, log archives and bulk-load datasets. Packages blob/hdfs, blob/local,
// internal/services/storage/webhdfs and internal/services/storage/s3 implement Store, and all pass the conformance suite blob/blobtest.
//
// This package is not meant for applications, which use package core/client.
//
// Files are immutable: they are written once, and then read, listed or removed.
//
// Test errors with errors.Is against fs.ErrExist, fs.ErrNotExist, fs.ErrPermission, fs.ErrInvalid
// (an invalid name or range), fs.ErrClosed, errors.ErrUnsupported (an unusable kind of folder),
// ErrFull, ErrReadOnly, ErrCorrupt and ErrUnavailable.
//
// # Invariants
//
// (blob.B1) Create is atomic. A file becomes visible to Open, Stat and List in all processes at
// once, complete and durable. An earlier failure or crash leaves nothing under its name.
//
// (blob.B2) Create is exclusive. Of several Creates of one name, one succeeds and the others get
// fs.ErrExist. The storage enforces this, not a prior check.
//
// (blob.B3) Create verifies the stored content before the file becomes visible. A reader gets the
// written bytes or an error, never a short read with io.EOF.
//
// (blob.B4) Every call ends with its context, and each step has its own deadline, so an
// unresponsive server is an error. Cleanup runs in the background, and Close waits for it.
//
// (blob.B5) The implementation hides temporary names, renames and retries. Temporary files are
// never listed, and the folder's next user removes those left by a dead process.
package blob
