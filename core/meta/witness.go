package meta

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
)

// The leader reports every link that has a witness to it, and gets write leases in return. Package
// writelease has the rules, and automatic.go decides on failovers.

// downAfter is how long a partition must lack a leader for its site to count as lost: several elections.
const downAfter = 5 * time.Second

// witnesses is the leader's state of the links that have a witness.
type witnesses struct {
	*tenure
	lead   *leading
	down   map[keys.PartitionID]time.Time // since when partitions of their tables have had no leader
	asking map[string]bool                // by witness ID: a query is under way
	// By group: why its last job has failed, and the state that an event may have to record.
	failures map[string]string
	states   map[string]groupState
	judged   time.Time
}

func newWitnesses(l *leading) *witnesses {
	return &witnesses{
		tenure: l.tenure, lead: l, down: map[keys.PartitionID]time.Time{}, asking: map[string]bool{},
		failures: map[string]string{}, states: map[string]groupState{},
	}
}

// checkWitness validates the settings of a link that decide how it fails over: mode, witness and group.
func (e *linkEdit) checkWitness(k *link) outcome {
	if k.Consistent() && k.Stream != nil { // an earlier release could not switch it over
		if err := e.tx.l.requireVersion(metaapi.Version4, "a standby link with mode: consistent"); err != nil {
			return failed(wire.ErrInvalidVersion, "link %q: %v", k.Name, err)
		}
	}
	if k.Witness == nil && k.Group == "" {
		return done
	}
	if err := e.tx.l.requireVersion(metaapi.Version3, "a link with a witness or a group"); err != nil {
		return failed(wire.ErrInvalidVersion, "link %q: %v", k.Name, err)
	}
	if k.Witness == nil {
		return done
	}
	if k.RoleMS == 0 || k.Witness.ID == "" || k.Witness.MaxLossMS <= 0 {
		return failed(wire.ErrInvalidParameters, "link %q: a witness needs a strict fence, its ID and a bound on the loss", k.Name)
	}
	for _, name := range sortedKeys(e.links) {
		if o := e.links[name]; name != k.Name && o.Table == k.Table && o.Witness != nil {
			return failed(wire.ErrInvalidState, "link %q: table %q already has a witness on link %q, and two standbys could both take over", k.Name, k.Table, name)
		}
	}
	return done
}

// witnessCall is one query to a witness.
type witnessCall struct {
	lead    *leading
	witness *admin.LinkWitness
	query   admin.WitnessQuery
	asked   time.Time
}

func (ws *witnesses) newCall(w *admin.LinkWitness) *witnessCall {
	from := admin.WitnessCluster{Name: w.Cluster, ID: ws.state.cluster.ID}
	return &witnessCall{lead: ws.lead, witness: w, asked: ws.opts.Now(), query: admin.WitnessQuery{Witness: w.ID, From: from}}
}

// calls returns the reports that are due, by witness.
func (ws *witnesses) calls() (list []*witnessCall) {
	for _, name := range sortedKeys(ws.state.links) {
		k := ws.state.links[name]
		if k.Witness == nil || ws.asking[k.Witness.ID] {
			continue
		}
		i := slices.IndexFunc(list, func(c *witnessCall) bool {
			return c.witness.ID == k.Witness.ID && c.witness.Cluster == k.Witness.Cluster
		})
		if i < 0 {
			i, list = len(list), append(list, ws.newCall(k.Witness))
		}
		list[i].query.Links = append(list[i].query.Links, ws.report(k))
	}
	for _, c := range list {
		ws.asking[c.witness.ID] = true
	}
	return list
}

func (ws *witnesses) report(k *link) admin.WitnessReport {
	down, newest := "", ws.opts.Now()
	if t := ws.state.tables[k.TableID]; t != nil {
		down = ws.downOf(t)
		if k.Stream != nil { // the nodes' timestamps may be ahead of this clock
			for _, r := range ws.lead.links.linkReports(t, metaapi.SideOut, k.Stream.Name) {
				if at := time.UnixMicro(int64(r.ReachedMicros)).Add(time.Duration(r.LagMS) * time.Millisecond); at.After(newest) {
					newest = at
				}
			}
		}
	}
	return ws.lead.leases.site(k.Name).Report(ws.lead.leases.terms(k), down, newest)
}

// downOf names a partition that has had no leader for downAfter, or returns "".
func (ws *witnesses) downOf(t *metaapi.Table) (down string) {
	parts, now := ws.lead.parts, ws.opts.Now()
	for _, p := range ws.state.partitionsOf(t) {
		if parts.ledBy(parts.standIn(p)) != 0 {
			delete(ws.down, p.ID)
			continue
		}
		ws.down[p.ID] = cmp.Or(ws.down[p.ID], now)
		if since := now.Sub(ws.down[p.ID]); since >= downAfter && down == "" {
			down = fmt.Sprintf("partition %d of table %s has had no leader for %s", p.ID.Index, t.Name, since.Round(time.Second))
		}
	}
	return down
}

// watchWitnesses reports to the witnesses until ctx ends. One that is silent delays no other.
func (s *Service) watchWitnesses(ctx context.Context) error {
	var queries sync.WaitGroup
	defer queries.Wait()
	wake.Every(ctx, writelease.Every, s.witnessWake, func() {
		var calls []*witnessCall
		s.view(func(l *leading) outcome { calls = l.witnesses.calls(); return done })
		for _, c := range calls {
			queries.Go(func() {
				defer s.locked(func() { delete(c.lead.witnesses.asking, c.witness.ID) })
				if _, err := s.askWitness(ctx, c); err != nil {
					s.log.Debug("cannot report to a witness", "witness", c.witness.Name, "error", err)
				}
			})
		}
	})
	return nil
}

// wakeWitnesses sends the next reports at once.
func (s *Service) wakeWitnesses() { wake.Signal(s.witnessWake) }

// askWitness makes a call, and records its verdicts.
func (s *Service) askWitness(ctx context.Context, c *witnessCall) (answer admin.WitnessAnswer, err error) {
	ctx, cancel := context.WithTimeout(ctx, peerPatience)
	defer cancel()
	if err = errors.ErrUnsupported; s.opts.AskWitness != nil {
		answer, err = s.opts.AskWitness(ctx, c.witness.Config, &c.query)
	}
	if err == nil && (answer.ID != c.witness.ID || len(answer.Links) != len(c.query.Links)) {
		err = errors.New("the answer is not that of the enrolled witness")
	}
	s.mu.Lock()
	defer s.unlock()
	l, next := c.lead, time.Duration(0)
	for i := range c.query.Links {
		r := &c.query.Links[i]
		if k := l.state.links[r.Link]; k != nil && err != nil {
			l.leases.site(r.Link).WitnessFailed(err)
		} else if k != nil {
			l.leases.site(r.Link).FromWitness(l.leases.terms(k), r, c.asked, s.opts.Now(), answer.Links[i])
			next = max(next, l.leases.site(r.Link).ConfirmIn(l.leases.terms(k), s.opts.Now()))
		}
	}
	if next > 0 && next < writelease.Every { // applications wait for that report
		time.AfterFunc(next, s.wakeWitnesses)
	}
	return answer, err
}
