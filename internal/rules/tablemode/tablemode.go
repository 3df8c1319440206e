// Package tablemode reads from a table's descriptor what its links let clients do. Package linkrole writes those fields.
package tablemode

import "github.com/pegasuskv/pegasus/core/meta/metaapi"

// Mode is how the nodes treat a table's clients. A writer under a strict fence also needs its write lease.
type Mode int

// The modes.
const (
	ReadWrite   Mode = iota
	ReadOnly         // the table is a standby or a copy
	Draining         // writes wait for the end of a switchover, or for a peer's answer after a start
	Redirecting      // reads and writes are sent to another cluster
)

// Of returns the mode of a table.
func Of(t *metaapi.Table) Mode {
	switch {
	case t.Turn == metaapi.TurnGone:
		return Redirecting
	case t.Turn.Leaves():
		return Draining
	case t.ReadOnly != "":
		return ReadOnly
	}
	return ReadWrite
}
