package gateway

import (
	"errors"
	"time"

	"golang.org/x/time/rate"
)

// hintEvery is the least time between two warnings about one kind of refusal.
const hintEvery = time.Minute

// hints are the refusals that an operator must hear of, because libraries hide them from their applications.
var hints = [...]struct {
	refusal       error
	what, allowed string
}{
	{errSeveralKeys, "refused a transaction on several keys (CROSSSLOT)", "--atomic-per-key"},
	{errSeveralValues, "refused an MSET of several keys (CROSSSLOT)", "--atomic-per-key"},
	{errRenameTwoSteps, "refused RENAME (CROSSSLOT)", "--atomic-per-key"},
	{errRedissonLock, "refused a lock of Redisson", "no flag"},
	{errWatchedKeys, "refused a transaction with WATCH on several keys (CROSSSLOT)", "no flag"},
	{errSecondKey, "refused a script or MSETNX on several keys (CROSSSLOT)", "no flag"},
	{errNoHashes, "refused a hash command", "--hashes"},
	{errNoFlush, "refused FLUSHDB or FLUSHALL", "--allow-flush"},
}

// hinter paces the hints.
type hinter [len(hints)]rate.Sometimes

func (h *hinter) open() {
	for i := range h {
		h[i].Interval = hintEvery
	}
}

// hint logs the refusal of a call, if it is one of hints. The log never has a key.
func (g *Gateway) hint(c *call) {
	for i := range hints {
		if h := &hints[i]; errors.Is(c.err, h.refusal) {
			g.hinter[i].Do(func() {
				g.opts.Logger.Warn(h.what+"; the client's library may hide that", "allowed_by", h.allowed, "from", c.session.conn.RemoteAddr())
			})
		}
	}
}
