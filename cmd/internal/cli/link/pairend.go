package link

import (
	"context"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// pairEnd is a connection to one cluster of a pair, with what was last read of it.
type pairEnd struct {
	app.Cluster
	keys    config.ClientKeys
	err     error // why it could not be read
	info    admin.Info
	remotes []admin.Remote
	links   []admin.Link
	pair    *admin.Pair // nil = it has none
}

func openEnd(ctx context.Context, a *app.App, keys config.ClientKeys) *pairEnd {
	return openEndWithin(ctx, a, keys, 0)
}

// lostAfter is how long a cluster that may be lost gets for its first answer.
const lostAfter = 5 * time.Second

// openEndWithin gives up on a cluster whose first answer takes longer than within, unless that is 0.
func openEndWithin(ctx context.Context, a *app.App, keys config.ClientKeys, within time.Duration) *pairEnd {
	first, cancel := ctx, func() {}
	if within > 0 {
		first, cancel = context.WithTimeout(ctx, within)
	}
	defer cancel()
	e := &pairEnd{keys: keys}
	if e.Cluster, e.err = a.Connect(keys); e.err == nil {
		e.info, e.err = e.Info(first)
	}
	if e.err == nil {
		e.remotes, e.err = e.Remotes(ctx)
	}
	if e.err == nil {
		e.err = e.refresh(ctx)
	}
	return e
}

func (e *pairEnd) refresh(ctx context.Context) (err error) {
	if e.pair, err = admin.PairOf(ctx, e); err == nil {
		e.links, err = e.Links(ctx)
	}
	return err
}

func closeEnds(ends []*pairEnd) {
	for _, e := range ends {
		if e.Cluster != nil {
			_ = e.Close() // no rows were written
		}
	}
}

// remote returns the cluster's description of another one, or nil.
func (e *pairEnd) remote(other *pairEnd) *admin.Remote {
	if i := slices.IndexFunc(e.remotes, func(r admin.Remote) bool { return r.ID == other.info.ID }); i >= 0 {
		return &e.remotes[i]
	}
	return nil
}

func (e *pairEnd) pairedWith(other *pairEnd) bool {
	return e.pair != nil && e.remote(other) != nil && e.remote(other).Name == e.pair.Remote
}

// pairLinks lists the names of some links of the pair, without those of dropped tables.
func (e *pairEnd) pairLinks(is func(*admin.Link) bool) (names []string) {
	for _, k := range e.links {
		if k.Pair != "" && !k.Dropping && is(&k) {
			names = append(names, k.Name)
		}
	}
	return names
}

func (e *pairEnd) written() int     { return len(e.pairLinks((*admin.Link).HoldsToken)) }
func (e *pairEnd) fenced() []string { return e.pairLinks((*admin.Link).HasFencedPeer) }

// authority is greater at the cluster whose settings of the pair count.
func (e *pairEnd) authority() (n int) {
	for _, has := range []bool{e.pair != nil, e.pair.Begun(), e.pair.Owns(), len(e.fenced()) > 0} {
		if has {
			n++
		}
	}
	return n
}

// lagsBehind says what a cluster that has returned still needs of the one that took over, "" if a failback can begin.
func (e *pairEnd) lagsBehind(survivor *pairEnd) string {
	have := byName(e.links)
	missing := slices.DeleteFunc(survivor.fenced(), func(name string) bool { return have[name].Name != "" })
	switch {
	case survivor.pair.Owns() && e.pair.Owner != survivor.pair.Site:
		return "cluster " + e.pair.Site + " does not follow the catalog of " + e.pair.Remote + " yet"
	case len(missing) > 0:
		return "cluster " + e.pair.Site + " does not have these links yet: " + someNames(missing)
	}
	return ""
}
