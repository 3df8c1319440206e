package admin

import (
	"context"
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// PairReader is a cluster that may be in a pair.
type PairReader interface {
	Info(ctx context.Context) (Info, error)
	Pair(ctx context.Context) (*Pair, error)
}

// PairOf returns a cluster's pair, or nil. A secured cluster of an earlier release may deny the route that it lacks.
func PairOf(ctx context.Context, c PairReader) (*Pair, error) {
	if info, err := c.Info(ctx); err != nil || info.ClusterVersion < metaapi.Version4 {
		return nil, err
	}
	return c.Pair(ctx)
}

// Owns reports whether the cluster takes itself for the catalog's owner. p may be nil.
func (p *Pair) Owns() bool { return p != nil && p.Owner == p.Site }

// Begun reports whether the cluster has the pair's catalog. p may be nil.
func (p *Pair) Begun() bool {
	return p != nil && (p.Owner != "" || slices.ContainsFunc(p.Tables, func(t PairTable) bool { return t.Link != "" }))
}

// Unprotected lists the tables that a failover would leave out.
func (p *Pair) Unprotected() []PairTable {
	return slices.DeleteFunc(slices.Clone(p.Tables), func(t PairTable) bool { return t.Unprotected == "" })
}

// Troubles lists what keeps the clusters from getting in step.
func (p *Pair) Troubles() []string {
	if p.Unheard == "" {
		return p.Problems
	}
	return append([]string{p.Unheard}, p.Problems...)
}
