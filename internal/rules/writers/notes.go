package writers

import (
	"fmt"
	"time"
)

// Query asks the control plane what a folder must note before it gets rows of some tables.
type Query struct {
	Tables []int32 `json:"tables"`
	// Age is that of the newest row. It is a duration, so the clocks of the two nodes need not agree.
	Age time.Duration `json:"age_nanos,omitempty"`
}

// Live is the answer to a Query for one table.
type Live struct {
	Other  Other  `json:"other,omitzero"`
	Silent string `json:"silent,omitempty"` // a cluster that could take the table over, and does not report on it
	// Pending says that no peer is silent yet, but that one has not reported since the newest row. The rows must wait.
	Pending bool `json:"pending,omitempty"`
	// KnownSince is when the table got its newest link, or when a standby last named another writer. It is zero without
	// links. Unless a peer is Silent, Other shows each takeover since then.
	KnownSince time.Time `json:"known_since,omitzero"`
}

// Notes is what a backup folder has recorded of a table.
type Notes struct {
	Other Other
	// Silence continues while a cluster does not answer. After an answer it has no effect, because Other has the outcome.
	Silence Other
	// Unanswered is the end of the last Silence that got no answer.
	Unanswered Other
}

// Next returns the notes that a folder should have, given what was live at a time. That time is by the clock of the node
// that asked, and live.KnownSince is by that of the control plane's leader.
func (n Notes) Next(live Live, asked time.Time) Notes {
	n.Other = Later(n.Other, live.Other)
	switch {
	case !n.Silence.Continues():
		n.Silence = n.Silence.Next(live.Silent, asked)
	case live.Silent == "" && !asked.Before(n.Silence.Since):
		answered := !live.KnownSince.IsZero() && !live.KnownSince.After(n.Silence.Since)
		n.Silence = n.Silence.Next("", asked)
		if !answered {
			n.Unanswered = n.Silence
		}
	}
	return n
}

// Merge returns the later of two states of each note.
func (n Notes) Merge(other Notes) Notes {
	return Notes{Other: Later(n.Other, other.Other), Silence: Later(n.Silence, other.Silence), Unanswered: Later(n.Unanswered, other.Unanswered)}
}

// Limit returns the other writer that limits a folder's backups. recorded is that of the table's descriptor, if the folder's
// cluster asks: the folder may have been unavailable since the last change.
func (n Notes) Limit(recorded Other) Other {
	limit := Wider(Later(n.Other, recorded), n.Unanswered)
	if n.Silence.Continues() && !limit.Continues() {
		limit = n.Silence
		limit.Silent = true
	}
	return limit
}

// Restore is what is known about the writers of a table that is restored.
type Restore struct {
	At    time.Time // of the state that is restored
	Owner string    // the cluster whose folder is read
	Noted Notes     // in the folder
	Local Other     // in the restoring cluster, for its own table
	IsOwn bool      // the restoring cluster is the Owner
}

// Warning says why the folder may lack writes that were acknowledged up to r.At, or returns "".
func (r Restore) Warning() string {
	limit := r.Noted.Limit(Other{})
	if r.IsOwn {
		limit = r.Noted.Limit(r.Local)
	}
	var doubt string
	switch {
	case limit.Affects(r.At):
		doubt = "and " + limit.describe(func(t time.Time) string { return t.UTC().Format(time.RFC3339) })
	case r.IsOwn, r.Local == Other{}, r.Local.Cluster == r.Owner && r.Local.Affects(r.At):
		return ""
	default: // the owner may have been lost before it could note a failover
		doubt = "which may not have been the writer"
	}
	return fmt.Sprintf("this is the folder of cluster %s, %s. Unless %[1]s was the only writer at the restored time, the folder may "+
		"lack acknowledged writes. pegasus events lists the switchovers and failovers", r.Owner, doubt)
}
