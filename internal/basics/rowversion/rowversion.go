// Package rowversion lets the gateway learn the version that a write of the SDK has given its row.
// It travels in the context, because it is no part of the SDK's API.
package rowversion

import "context"

// Receiver gets the version from a successful Set, Incr or Update. It gets 0 if the row was deleted, or
// if its node is of release 0.4.0 or older.
type Receiver struct{ Version int64 }

type key struct{}

// With returns a context for one write, and the receiver of its version.
func With(ctx context.Context) (context.Context, *Receiver) {
	r := new(Receiver)
	return context.WithValue(ctx, key{}, r), r
}

// From returns the receiver of a context, or nil.
func From(ctx context.Context) *Receiver {
	r, _ := ctx.Value(key{}).(*Receiver)
	return r
}

// Set does nothing if r is nil.
func (r *Receiver) Set(version int64) {
	if r != nil {
		r.Version = version
	}
}
