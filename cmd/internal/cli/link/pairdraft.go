package link

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/linker/linkplan"
	"github.com/pegasuskv/pegasus/internal/services/linker/trust"
)

// This file makes the links file of pegasus site pair, from the clusters and the flags.

// open returns the cluster of each context, and sets p.ends.
func (p *pairCmd) open(ctx context.Context) (opened []*pairEnd, _ error) {
	var within time.Duration // a cluster that has just started may take longer
	if p.risk || p.print {
		within = lostAfter
	}
	for _, name := range p.contexts {
		c, err := p.a.Contexts.Named(name)
		if err != nil {
			return opened, app.Preconditionf("%w", err)
		} else if sites := p.a.Contexts.Contexts[name].Sites; sites != nil {
			return opened, app.Usagef("context %s has several sites: name the contexts of two clusters, such as %s", name, strings.Join(sites, " "))
		}
		opened = append(opened, openEndWithin(ctx, p.a, p.a.Client.With(c), within))
	}
	for i, e := range opened {
		switch other := opened[1-i]; {
		case e.err == nil:
			p.ends = append(p.ends, e)
		case other.err != nil || other.pair == nil:
			return opened, fmt.Errorf("context %s: %w", p.contexts[i], e.err)
		case !p.risk && !p.print || p.witness != "":
			return opened, fmt.Errorf("context %s: %w\nif it is lost, --risk-two-writers changes the pair at %s alone, except for a new --witness",
				p.contexts[i], e.err, other.pair.Site)
		}
	}
	if len(p.ends) == 1 {
		return opened, nil
	}
	if opened[1].authority() > opened[0].authority() {
		slices.Reverse(p.ends)
	}
	return opened, cmp.Or(checkPairable(opened[0], opened[1]), checkPairable(opened[1], opened[0]))
}

func checkPairable(e, other *pairEnd) error {
	switch a, b := e.info, other.info; {
	case a.UUID != "" && a.UUID == b.UUID:
		return app.Preconditionf("both contexts address cluster %s: see pegasus context ls", a.Name)
	case a.ClusterVersion < metaapi.Version4:
		return app.Preconditionf("a pair needs cluster version %d at %s: upgrade all nodes, then run pegasus cluster upgrade finalize", metaapi.Version4, a.Name)
	case a.ID == b.ID || a.Name == b.Name && e.remote(other) == nil && other.remote(e) == nil:
		return app.Preconditionf("the clusters are %s with id %d and %s with id %d: create the standby with a cluster.name and a cluster.id of its own",
			a.Name, a.ID, b.Name, b.ID)
	case e.pairedWith(other) && slices.ContainsFunc(e.links, isReplaced):
		return app.Preconditionf("cluster %s: %w", a.Name, admin.ReplacedError(b.Name))
	case e.pair != nil && !e.pairedWith(other):
		return app.Preconditionf("cluster %s is in pair %s with %s, which has another id than %s, and can be in only one: first run pegasus site unpair there",
			a.Name, e.pair.Name, e.pair.Remote, b.Name)
	}
	return nil
}

// compose sets p.draft.
func (p *pairCmd) compose(ctx context.Context, opened []*pairEnd) (err error) {
	var clusters []links.Cluster
	if len(p.ends) > 1 {
		if clusters, err = clusterEntries(ctx, p.a, p.ends); err != nil {
			return err
		}
	}
	if first := p.ends[0]; first.pair != nil {
		p.draft, err = linkplan.StoredDraft(&first.pair.PairPart)
	} else {
		p.draft, err = linkplan.NewDraft(clusters[0].Name, clusters[1].Name, slices.DeleteFunc(slices.Clone(first.links), func(k admin.Link) bool {
			return k.Remote != clusters[1].Name || !(&admin.PairPart{Exclude: p.exclude}).Covers(k.Table)
		}))
	}
	if err != nil {
		return err
	}
	for _, c := range clusters {
		if i := slices.IndexFunc(p.draft.Clusters, func(o links.Cluster) bool { return o.ID == c.ID }); i >= 0 {
			p.draft.Clusters[i] = c
		} else {
			p.draft.Clusters = append(p.draft.Clusters, c)
		}
	}
	if pair := p.ends[0].pair; p.ends[0] != opened[0] && len(p.ends) > 1 && pair.First == pair.Site {
		p.a.Warn(fmt.Sprintf("pair %s exists at %s, so the order of the contexts changes nothing: pegasus site switch moves the writes", pair.Name, pair.Site))
	}
	if err := p.joinWitness(ctx, true); err != nil {
		return err
	}
	return p.setFlags(opened)
}

// clusterEntries describes each cluster for the nodes of the other one.
func clusterEntries(ctx context.Context, a *app.App, ends []*pairEnd) (entries []links.Cluster, _ error) {
	byFiles := false
	for i, e := range ends {
		entry, err := trust.Cluster(ctx, e, nil)
		if err != nil {
			return nil, err
		}
		if other := ends[1-i]; other.remote(e) != nil {
			var known links.Cluster
			if err := known.Load(*other.remote(e)); err != nil {
				return nil, err
			}
			inUse := slices.ContainsFunc(other.links, func(k admin.Link) bool { return k.RemoteID == e.info.ID }) || other.pair != nil
			inUse = inUse && e.remote(other) != nil
			entry = updated(known, entry, inUse)
			if inUse {
				entry.Meta = e.addressesFor(ctx, a, other, entry.Meta)
			}
		}
		entries, byFiles = append(entries, entry), byFiles || entry.Secured && entry.NodeCA == ""
	}
	if err := trust.Check(&entries[0], &entries[1]); err != nil && !byFiles {
		return nil, app.Preconditionf("%w", err)
	}
	return entries, nil
}

// updated returns a cluster's current entry, with what an operator has chosen for it in a links file: its name, and
// unless it was rebuilt its credential files.
func updated(known, current links.Cluster, inUse bool) links.Cluster {
	current.Name = known.Name
	if !inUse {
		return current
	}
	if known.NodeCA == "" && known.Secured == current.Secured {
		current.TLS = known.TLS
		current.Token = known.Token
		current.NodeCA = ""
	}
	return current
}

// joinWitness puts the witness of --witness into the draft.
func (p *pairCmd) joinWitness(ctx context.Context, dryRun bool) error {
	if p.witness == "" {
		return nil
	}
	w, err := trust.Witness(ctx, p.witness, dryRun, &p.draft.Clusters[0], &p.draft.Clusters[1])
	if err != nil {
		return app.Preconditionf("--witness: %w", err)
	}
	p.draft.Witnesses = []links.Witness{w}
	p.draft.Set(w.Name, "witness")
	p.draft.Set(links.Strict, "fence") // it stays if the witness is removed
	return nil
}

func (p *pairCmd) setFlags(opened []*pairEnd) error {
	if p.brokers != nil {
		p.draft.Set(p.brokers, "kafka", "brokers")
	}
	if p.exclude != nil {
		p.draft.Set(p.exclude, "exclude")
	}
	for _, text := range p.folders {
		site, url, _ := strings.Cut(text, "=")
		context := slices.Index(p.contexts, site)
		i := slices.IndexFunc(p.draft.Clusters, func(c links.Cluster) bool { return c.Name == site || context >= 0 && c.ID == opened[context].info.ID })
		if i < 0 || url == "" {
			return app.Usagef("--backup-to: want %s=URL or %s=URL", p.contexts[0], p.contexts[1])
		}
		p.draft.Set(url, "backup_to", p.draft.Clusters[i].Name)
	}
	for _, text := range p.settings {
		if err := p.draft.SetText(text); err != nil {
			return app.Usagef("--set: %w", err)
		}
	}
	if !p.draft.Has("kafka") {
		return app.Usagef("--kafka is missing: a new pair needs the HOST:PORT of a broker")
	}
	return nil
}
