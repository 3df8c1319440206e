package admin

// CompactKind is the kind of the job that compacts a table.
const CompactKind = "compact"

// CompactSpec asks to remove a table's expired rows and to compact all its replicas.
type CompactSpec struct {
	Table string `json:"table"`
	// ApplyTTLSeconds, if not 0, first gives every row without an expiry this TTL, which cannot be
	// undone. It must equal the table's default_ttl.
	ApplyTTLSeconds uint32 `json:"apply_ttl_seconds,omitempty"`
	// AllowInbound permits that on a table that receives a link. A write at the other cluster that
	// has not arrived when its row is rewritten is lost.
	AllowInbound bool `json:"allow_inbound,omitempty"`
}
