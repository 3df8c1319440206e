// Package manifest has the types of the JSON files in a backup folder, which docs/formats/backup.md
// describes.
//
// This package is not meant for applications, which use package core/client.
//
// Input is untrusted. A decoder returns either a value that satisfies every rule of that page, or
// an error that wraps ErrInvalid and names the file and the place. It does not panic, and its
// allocations are bounded by the size of its input.
//
// # Invariants
//
// (manifest.M1) A file ends with the SHA-256 of all bytes before it. A changed or truncated file is
// rejected.
//
// (manifest.M2) An unknown format, an unknown field, a value out of range and inconsistent contents
// are errors.
//
// (manifest.M3) File names stay within one folder, and object names stay below objects/.
package manifest
