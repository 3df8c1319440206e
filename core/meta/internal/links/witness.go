package links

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
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
)

// The leader reports every link that has a witness to it, and gets write leases in return. Package
// writelease has the rules, and automatic.go decides on failovers.

// downAfter is how long a partition must lack a leader for its site to count as lost: several elections.
const downAfter = 5 * time.Second

// Witnesses is the leader's state of the links that have a witness.
type Witnesses struct {
	*Env
	monitor         *Monitor
	leases          *Leases
	leaderlessSince map[keys.PartitionID]time.Time // since when partitions of their tables have had no leader
	asking          map[string]bool                // by witness ID: a query is under way
	// By group: why its last job has failed, and its state as of judgedAt.
	jobFailures map[string]string
	states      map[string]groupState
	judgedAt    time.Time
}

// WitnessCall is one query to a witness.
type WitnessCall struct {
	owner   *Witnesses
	Witness *admin.LinkWitness
	query   admin.WitnessQuery
	asked   time.Time
}

// newCall returns a query to a witness that has no reports yet.
func (ws *Witnesses) newCall(w *admin.LinkWitness) *WitnessCall {
	from := admin.WitnessCluster{Name: w.Cluster, ID: ws.ClusterID}
	return &WitnessCall{owner: ws, Witness: w, asked: ws.Now(), query: admin.WitnessQuery{Witness: w.ID, From: from}}
}

// calls returns the reports that are due, by witness. It marks each witness in asking, which the caller clears after the call.
func (ws *Witnesses) calls() (list []*WitnessCall) {
	for _, name := range sortedKeys(ws.Links) {
		k := ws.Links[name]
		if k.Witness == nil || ws.asking[k.Witness.ID] {
			continue
		}
		i := slices.IndexFunc(list, func(c *WitnessCall) bool {
			return c.Witness.ID == k.Witness.ID && c.Witness.Cluster == k.Witness.Cluster
		})
		if i < 0 {
			i, list = len(list), append(list, ws.newCall(k.Witness))
		}
		list[i].query.Links = append(list[i].query.Links, ws.report(k))
	}
	for _, c := range list {
		ws.asking[c.Witness.ID] = true
	}
	return list
}

// report returns what a witness is told about a link: its lease, whether its table is down, and the time of its newest write.
func (ws *Witnesses) report(k *Link) admin.WitnessReport {
	down, newest := "", ws.Now()
	if t := ws.Tables[k.TableID]; t != nil {
		down = ws.whyDown(t)
		if k.Stream != nil { // the nodes' timestamps may be ahead of this clock
			for _, r := range ws.monitor.linkReports(t, metaapi.SideOut, k.Stream.Name) {
				if at := time.UnixMicro(int64(r.ReachedMicros)).Add(time.Duration(r.LagMS) * time.Millisecond); at.After(newest) {
					newest = at
				}
			}
		}
	}
	return ws.leases.LeaseState(k.Name).Report(ws.leases.LeaseLink(k), down, newest)
}

// whyDown names a partition that has had no leader for downAfter, or returns "".
func (ws *Witnesses) whyDown(t *metaapi.Table) (down string) {
	now := ws.Now()
	for id, hasLeader := range ws.Nodes.HasLeader(t) {
		if hasLeader {
			delete(ws.leaderlessSince, id)
			continue
		}
		ws.leaderlessSince[id] = cmp.Or(ws.leaderlessSince[id], now)
		if since := now.Sub(ws.leaderlessSince[id]); since >= downAfter && down == "" {
			down = fmt.Sprintf("partition %d of table %s has had no leader for %s", id.Index, t.Name, since.Round(time.Second))
		}
	}
	return down
}

// ReportToWitnesses reports to the witnesses until ctx ends. One that is silent delays no other.
func (s *Service) ReportToWitnesses(ctx context.Context) error {
	var queries sync.WaitGroup
	defer queries.Wait()
	wake.Every(ctx, writelease.Every, s.WitnessWake, func() {
		var calls []*WitnessCall
		s.Host.View(func(l *Leader) { calls = l.Witnesses.calls() })
		for _, c := range calls {
			queries.Go(func() {
				defer s.Host.Locked(func(*Leader) { delete(c.owner.asking, c.Witness.ID) })
				if _, err := s.callWitness(ctx, c); err != nil {
					s.Log.Debug("cannot report to a witness", "witness", c.Witness.Name, "error", err)
				}
			})
		}
	})
	return nil
}

// WakeWitnesses sends the next reports at once.
func (s *Service) WakeWitnesses() { wake.Signal(s.WitnessWake) }

// callWitness makes a call, and records its verdicts.
func (s *Service) callWitness(ctx context.Context, c *WitnessCall) (answer admin.WitnessAnswer, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	err = errors.ErrUnsupported
	if s.AskWitness != nil {
		answer, err = s.AskWitness(ctx, c.Witness.Config, &c.query)
	}
	if err == nil && (answer.ID != c.Witness.ID || len(answer.Links) != len(c.query.Links)) {
		err = errors.New("the answer is not that of the enrolled witness")
	}
	var next time.Duration
	s.Host.Locked(func(*Leader) { next = c.owner.record(c, answer, err) })
	if next > 0 && next < writelease.Every { // the table opens only after that report, so it is sent early
		time.AfterFunc(next, s.WakeWitnesses)
	}
	return answer, err
}

// record gives a witness's answer, or the failure of the call, to the leases. It returns how soon another report could
// confirm a failover of this cluster, 0 if none waits for that.
func (ws *Witnesses) record(c *WitnessCall, answer admin.WitnessAnswer, err error) (next time.Duration) {
	for i := range c.query.Links {
		r := &c.query.Links[i]
		if k := ws.Links[r.Link]; k != nil && err != nil {
			ws.leases.LeaseState(r.Link).WitnessFailed(err)
		} else if k != nil {
			ws.leases.LeaseState(r.Link).FromWitness(ws.leases.LeaseLink(k), r, c.asked, ws.Now(), answer.Links[i])
			next = max(next, ws.leases.LeaseState(r.Link).ConfirmIn(ws.leases.LeaseLink(k), ws.Now()))
		}
	}
	return next
}
