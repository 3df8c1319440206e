package linkrole

import (
	"encoding/json"
	"fmt"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Link is one cluster's end of a link, as the control plane stores it. It is immutable: a transition
// replaces it with a copy.
type Link struct {
	admin.LinkPart
	State
}

// State is the part of a Link that applying a configuration does not set.
type State struct {
	TableID     int32  `json:"table_id,omitempty"`     // of the table at this cluster
	Paused      string `json:"paused,omitempty"`       // who paused the link and why; "" if it runs
	PausedUnix  int64  `json:"paused_unix,omitempty"`  // since when, for the status
	CreatedUnix int64  `json:"created_unix,omitempty"` // when this end was added, which tells it from an earlier one of its name
	ChangedUnix int64  `json:"changed_unix,omitempty"` // when its configuration was last applied

	WriteToken      // which end may write
	Failover        // which end has fenced the other off, and whether the failback is done
	Lease           // whether a strict fence can be relied on
	Resync          // which sync the target needs, and whether that may remove rows
	ConsistentPoint // the cut that a consistent target has reached
	ThirdClusters   // what this end does about the failovers of other links
}

// StoredLink is the JSON form of a Link, in which the TokenState is spread over several keys. The admin API
// also accepts that form in place of an admin.LinkPart, and ignores its state.
type StoredLink struct {
	admin.LinkPart
	State
	storedToken
}

// MarshalJSON implements json.Marshaler.
func (k Link) MarshalJSON() ([]byte, error) {
	return json.Marshal(StoredLink{k.LinkPart, k.State, storedTokens[k.Token]})
}

// UnmarshalJSON implements json.Unmarshaler.
func (k *Link) UnmarshalJSON(data []byte) error {
	var stored StoredLink
	if err := json.Unmarshal(data, &stored); err != nil {
		return err
	}
	token, known := stored.storedToken.state()
	if !known {
		return fmt.Errorf("link %q has the unknown switchover state %q: upgrade this node", stored.Name, stored.Turn)
	}
	*k = Link{stored.LinkPart, stored.State}
	k.Token = token
	return nil
}

// publishes reports whether this end sends its cluster's writes to the peer.
func (k *Link) publishes() bool { return k.Stream != nil }

// receives reports whether this end applies the peer's writes.
func (k *Link) receives() bool { return k.Inbound != nil }

// configuredReadOnly reports whether the links file gives this end no write token.
func (k *Link) configuredReadOnly() bool { return k.ReadOnly != "" }

// Pause pauses this cluster's end of a link, or resumes it if by is "".
func (t *Table) Pause(name, by string) {
	paused := t.Named(name).Paused != ""
	switch {
	case !paused && by != "":
		k := t.edit(name, "pause", by)
		k.Paused, k.PausedUnix = by, t.Now.Unix()
	case paused && by == "":
		k := t.edit(name, "resume", "")
		k.Paused, k.PausedUnix = "", 0
	}
}
