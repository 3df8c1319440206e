package linkplan

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

// pairPlan adds one cluster's part of a pair to its plan. The control planes link new tables by themselves.
// Existing links are in the request, so that a change of their fences is checked as that of any link.
type pairPlan struct {
	*Planner
	out       *Plan
	here, far *site
	config    *PairConfig
	part      *admin.PairPart
}

func (p *Planner) pair(ctx context.Context, out *Plan, s *site) error {
	x := p.opts.File.PairOf(s.cluster.Name)
	if x == nil {
		return nil
	}
	if s.info.ClusterVersion < metaapi.Version4 {
		out.fail("", "a pair needs cluster version %d: upgrade all nodes, then run pegasus cluster upgrade finalize", metaapi.Version4)
		return nil
	}
	pp := &pairPlan{Planner: p, out: out, here: s, config: &PairConfig{File: p.opts.File, Entry: x, site: s.cluster.Name}}
	if pp.far = p.site(ctx, pp.config.Remote()); pp.far.err != nil && s.pair == nil {
		out.fail("", "%v: a new pair needs both clusters", pp.far.err)
		return nil
	} else if pp.far.err != nil {
		out.note("", "%v: apply the same settings there once it answers", pp.far.err)
	}
	if err := pp.configure(ctx); err != nil {
		return err
	}
	for i := range s.links {
		if k := &s.links[i]; out.maintains(k) {
			pp.relink(k)
		}
	}
	out.pair = pp
	return pp.check(ctx)
}

// maintains reports whether a link belongs to the pair of the plan.
func (out *Plan) maintains(k *admin.Link) bool {
	return out.Set.Pair != nil && k.Remote == out.Set.Pair.Remote && out.Set.Pair.Covers(k.Table)
}

// configure enrols the witness, and adds the pair and its remote cluster.
func (p *pairPlan) configure(ctx context.Context) error {
	sample, err := p.config.sample()
	if err != nil {
		return err
	}
	old := admin.Link{TableRole: new(admin.TableRole)}
	if p.here.pair != nil {
		if stored, err := ParsePair(&p.here.pair.PairPart); err == nil && stored.witnessID != "" {
			old.Witness = &admin.LinkWitness{Name: stored.Entry.Witness, ID: stored.witnessID}
		}
	}
	sample.Name = "" // findings are about no link
	if w := p.witness(ctx, p.out, p.here, p.far, &links.Part{Link: sample}, old); w != nil {
		p.config.witnessID = w.ID
	}
	p.part, err = p.config.part(sample)
	p.out.Set.Pair = p.part
	p.out.addRemote(p.far.cluster)
	return err
}

// relink gives an existing link the pair's settings. It keeps its name, source and topics, and so needs no resync.
func (p *pairPlan) relink(k *admin.Link) {
	q := pairing.LinkOrder{Name: k.Name, Table: k.Table, Route: admin.LinkRouting{From: p.part.Site}}
	if k.ReadOnly != "" {
		q.Route.From = p.part.Remote
	}
	_ = json.Unmarshal(k.Spec, &q.Route) // a link that was made by the API may have none
	if in := received(&k.LinkPart); in != nil {
		q.PeerTable = admin.TableCopy{ID: in.SourceTableID, Name: in.SourceTable, Partitions: in.SourcePartitions}
	} else if far, there := p.far.tables[cmp.Or(k.RemoteTable, k.Table)]; there {
		q.PeerTable = admin.TableCopy{ID: far.ID, Name: far.Name, Partitions: int32(far.Partitions)}
	} else {
		p.out.fail(k.Name, "its table was not found at %s: run pegasus link rm %s, and the pair copies the table again", p.part.Remote, k.Name)
		return
	}
	add, err := p.config.link(q, &k.LinkPart)
	if err == nil && k.Pair == "" {
		err = p.adoptable(k, &add)
	}
	if err != nil {
		p.out.fail(k.Name, "%v", err)
	}
	p.out.Set.Links = append(p.out.Set.Links, add)
}

// adoptable says why a single link cannot become the pair's link next.
func (p *pairPlan) adoptable(k *admin.Link, next *admin.LinkPart) error {
	type entry struct {
		Direction    links.Direction
		Kafka        string
		ReverseKafka string   `json:"reverse_kafka"`
		Prefixes     []string `json:"hash_key_prefixes"`
	}
	var before, after entry
	if err := cmp.Or(json.Unmarshal(k.Spec, &before), json.Unmarshal(next.Spec, &after)); err != nil {
		return fmt.Errorf("the pair cannot read its settings (%w): remove the link, or exclude table %s", err, k.Table)
	}
	why, remedy := "", "remove the link at both clusters"
	switch {
	case k.RemoteTable != "":
		why = fmt.Sprintf("its table is named %s at %s", k.RemoteTable, k.Remote)
	case len(before.Prefixes) > 0:
		why, remedy = "it has hash_key_prefixes", "apply the link without them"
	case before.Kafka != after.Kafka || cmp.Or(before.ReverseKafka, after.ReverseKafka) != after.ReverseKafka:
		why = fmt.Sprintf("it uses Kafka %s, and %s on the way back", before.Kafka, cmp.Or(before.ReverseKafka, "none"))
		remedy = "give the pair the same kafka and reverse_kafka in a links file"
	case (before.Direction == links.Both) != p.part.ActiveActive:
		why, remedy = "its direction is "+string(before.Direction), "give the link and the pair the same direction"
	case k.HasFailedOver():
		why, remedy = "it has failed over", "run pegasus site failback"
	default:
		return nil
	}
	return fmt.Errorf("the pair cannot adopt the link, because %s: %s, or exclude table %s", why, remedy, k.Table)
}

// unlinked lists the covered tables of either cluster that have no link with the other one.
func (p *pairPlan) unlinked(s *site) ([]string, error) {
	have, err := p.linksWith(s)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.tables)), func(table string) bool {
		return !p.part.Covers(table) || slices.ContainsFunc(have, func(k admin.Link) bool { return k.Table == table })
	}), err
}

// pairDifferences lists the settings of a pair that a plan changes. Those of a cluster are shown with its remote.
func pairDifferences(before, after *admin.PairPart) []string {
	settings := func(part *admin.PairPart) map[string]any {
		var stored struct {
			File struct{ Kafka, Witnesses, Pairs []map[string]any }
		}
		all := map[string]any{}
		_ = json.Unmarshal(part.Config, &stored) // what cannot be read is shown as absent
		for _, entry := range stored.File.Pairs {
			maps.Copy(all, entry)
		}
		for _, entry := range slices.Concat(stored.File.Kafka, stored.File.Witnesses) {
			delete(entry, "ca") // too long to show
			all[fmt.Sprintf("[%s]", entry["name"])] = entry
		}
		return all
	}
	return Differences(settings(before), settings(after))
}
