package fromredis

import (
	"time"

	"github.com/pegasuskv/pegasus/bulkload/build"
	"github.com/pegasuskv/pegasus/internal/services/gateway/expiryrow"
)

// maxLaterBytes keeps a hash's row of expiries small enough for the gateway to write it again.
const maxLaterBytes = 900 << 10

// laterBytes is about what a field adds to that row.
func laterBytes(name string) int { return 40 + len(name)*4/3 }

func (h *hashSize) addExpiry(name string, own, later time.Time) {
	if own.After(h.lastOwn) {
		h.lastOwn = own
	}
	if later.IsZero() {
		return
	}
	if h.later == nil {
		h.later = map[string]time.Time{}
	}
	h.later[name] = later
	h.laterBytes += laterBytes(name)
}

// addExpiryRow ends a hash in which some field has its own expiry with the row by which the gateway tells that from the key's.
func (p *piece) addExpiryRow() {
	if p.more || p.hash.lastOwn.IsZero() {
		return
	}
	expires := p.key.expires
	if expires.IsZero() {
		expires = p.hash.lastOwn
	}
	p.rows = append(p.rows, build.Row{HashKey: []byte(p.key.name), SortKey: []byte(expiryrow.SortKey), ExpireTS: expireTS(expires),
		Value: expiryrow.Row{Key: p.key.expires, Later: p.hash.later}.Encode(), Origin: p.key.server.index})
}
