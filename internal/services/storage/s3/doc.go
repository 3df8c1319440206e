// Package s3 implements blob.Store on a prefix of an S3 bucket, using aws-sdk-go-v2.
//
// The SDK signs and sends single requests. This package repeats them, because whether a write may be
// repeated depends on what the last attempt left behind.
//
// S3 differs from a file system in two ways that callers can see. A name can be a file and a folder
// at once, and a folder exists only while it has an object.
//
// # Invariants
//
// These hold in addition to those of package blob.
//
// (s3.O1) Every write is conditional on its key being free. A store writes nothing but its probe until
// the server has refused such a write, because some servers ignore the condition.
//
// (s3.O2) Each Create stores a random token with its object. A Create that finds its key taken, or
// has lost an answer, compares the tokens, so it never mistakes its own object for another's.
//
// (s3.O3) An object's parts come from one call of its Content, and each is sent with its MD5.
//
// (s3.O4) A reader that resumes gets the rest of the same object, or an error.
//
// (s3.O5) An object that a restore could not read, because it is in an archive tier, is an error for
// Stat and List too. Nobody can then count on it.
//
// (s3.O6) No error contains a secret key or a session token.
//
// (s3.O7) A view as of a time has the oldest version of each key that was visible then, and that is
// the version that is locked. A name in a backup folder never gets another content, so a later version
// is a copy at best. After a delete, the one that made the key visible again is locked too. The
// caller decides which deleted keys a view rescues.
//
// (s3.O8) A client for one bucket takes no server, region, CA or key from the environment, which describes
// the other buckets. So no credential reaches a server that it is not meant for.
package s3
