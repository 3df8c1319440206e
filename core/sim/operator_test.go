//suite:norace
package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/metagroup"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// This file is the operator of TestDamage, who uses the admin API as the runbooks do.

// request does not wait for a change to be written, because the world stands still meanwhile.
func request(n *Node, method, path string, body, answer any) {
	if n == nil || !running(n) {
		return
	}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	payload, err := json.Marshal(body)
	must(err)
	n.Process.Do(func() {
		w := httptest.NewRecorder()
		n.Process.meta.HTTP().ServeHTTP(w, httptest.NewRequestWithContext(ended, method, "/api/v1"+path, bytes.NewReader(payload)))
		if w.Code == http.StatusOK && answer != nil {
			must(json.Unmarshal(w.Body.Bytes(), answer))
		}
	})
}

// ask returns the zero value if the control plane has no leader.
func ask[T any](r *damageRun, path string) (answer T) {
	_, n := r.c.leaderOf(metagroup.Partition)
	request(n, http.MethodGet, path, nil, &answer)
	return answer
}

func (r *damageRun) send(method, path string, body any) {
	_, n := r.c.leaderOf(metagroup.Partition)
	request(n, method, path, body, nil)
}

func (r *damageRun) partitions() []admin.Partition {
	return ask[admin.PartitionList[admin.Partition]](r, "/partitions").Partitions
}

// operate lets time pass until done. Meanwhile it recovers the partitions that need that although all nodes are up.
func (r *damageRun) operate(limit time.Duration, done func() bool) bool {
	for end := r.w.Now() + limit; r.w.Now() < end && r.w.Run(r.w.Now()+500*time.Millisecond) == nil; {
		if r.checkSpread(); done() {
			return true
		}
		allUp := !slices.ContainsFunc(r.c.All(), func(n *Node) bool { return !n.Up() || !n.Process.data.Joined() })
		for _, p := range r.partitions() {
			r.discardAside(p)
			if plan := p.Recovery; plan != nil && plan.Member != 0 && allUp && r.w.Chance(0.3) {
				r.w.Trace.Printf("OPERATOR: unsafe recover %+v", *plan)
				r.send(http.MethodPost, "/unsafe/recover", admin.Recover{Partitions: []admin.Survivor{{Partition: plan.Partition, Member: plan.Member}}})
			}
		}
	}
	return false
}

// settle ends drains and shrinks, and waits until every partition has three intact replicas and nothing moves.
func (r *damageRun) settle() {
	var busy []admin.Partition
	if !r.operate(2*time.Minute, func() bool {
		for _, n := range ask[admin.NodeList[admin.Node]](r, "/nodes").Nodes {
			if n.Draining {
				r.send(http.MethodPut, fmt.Sprintf("/nodes/%d/draining", n.ID), admin.Drain{})
			}
		}
		all := r.partitions()
		if len(all) > 0 && all[0].Wanted != replicas {
			r.send(http.MethodPut, "/tables/t/replicas", admin.SetReplicas{Replicas: replicas})
		}
		busy = slices.DeleteFunc(slices.Clone(all), func(p admin.Partition) bool {
			return p.State() == admin.Healthy && p.Wanted == replicas && p.Operator == "" && len(p.Retired)+len(p.Aside) == 0
		})
		_, whole := r.c.whole(r.table)
		return whole && len(all) > 0 && len(busy)+r.splits == 0 && !slices.ContainsFunc(r.c.All(), func(n *Node) bool { return !scrub(n) })
	}) {
		text, _ := json.Marshal(busy)
		r.w.Fail(CheckServing, "the cluster does not heal: %d splits, %s", r.splits, text)
	}
}

func (r *damageRun) drain() {
	r.note("drain")
	r.send(http.MethodPut, fmt.Sprintf("/nodes/%d/draining", r.c.ids[r.w.Rand.IntN(len(r.c.ids))]), admin.Drain{Draining: true})
}

func (r *damageRun) shrink() {
	r.note("shrink")
	r.send(http.MethodPut, "/tables/t/replicas", admin.SetReplicas{Replicas: 1})
}

func (r *damageRun) splitTable() {
	if r.counts["splitting"] == 0 {
		r.note("splitting")
		r.splits++
		r.c.Split(r.table, func() { r.splits-- })
	}
}

// replace gives a node an empty disk, once safe-to-stop agrees.
func (r *damageRun) replace() {
	r.operate(3*time.Second, func() bool { return false }) // for so long, a verification from before the damage counts
	n := r.c.pick(func(*Node) bool { return true })
	check := &health.StopCheck{Nodes: []uint32{uint32(n.ID)}}
	if !r.operate(20*time.Second, func() bool {
		survey, err := health.TakeSurvey(context.Background(), surveyed{run: r})
		if err != nil {
			return false
		}
		verdict, reading := check.Judge(context.Background(), survey, surveyed{run: r})
		return verdict.Safe && !reading && survey.Health().Healthy && !slices.ContainsFunc(r.partitions(), func(p admin.Partition) bool { return p.Wanted != replicas })
	}) {
		r.note("refused to stop")
		return
	}
	r.note("replace")
	n.Stop()
	n.Wipe()
	delete(r.rotten, n)
	n.Start()
}

func (r *damageRun) rebuildMeta() {
	at := r.c.pick(func(n *Node) bool { return n.Meta })
	r.await(2*time.Minute, "a control plane", func() (string, bool) {
		var plan admin.Rebuild
		request(at, http.MethodGet, "/unsafe/rebuild-meta", nil, &plan)
		if plan.Refused == "" && len(plan.Nodes) == len(r.c.ids) && !at.Process.asking { // a roll call holds its lock
			r.note("rebuild-meta")
			clear(r.c.check.leaders) // its terms begin anew
			request(at, http.MethodPost, "/unsafe/rebuild-meta", admin.ConfirmRebuild{Tables: []int32{r.table.ID}}, nil)
			return "", true
		}
		return fmt.Sprintf("%+v", plan), false
	})
}

// surveyed is the cluster as the command line sees it.
type surveyed struct {
	admin.Cluster
	run *damageRun
}

func (s surveyed) Info(context.Context) (admin.Info, error) {
	if info := ask[admin.Info](s.run, "/cluster"); info.Name != "" {
		return info, nil
	}
	return admin.Info{}, errUnreachable
}

func (s surveyed) Nodes(context.Context) ([]admin.Node, error) {
	return ask[admin.NodeList[admin.Node]](s.run, "/nodes").Nodes, nil
}

func (s surveyed) Partitions(context.Context, string) ([]admin.Partition, error) {
	return s.run.partitions(), nil
}

func (s surveyed) at(addr string) *Process {
	for _, n := range s.run.c.All() {
		if n.ClientAddr() == addr || n.metaAddr() == addr {
			return n.Process
		}
	}
	return nil
}

func (s surveyed) Probe(_ context.Context, addr string) (admin.NodeStatus, error) {
	if p := s.at(addr); p == nil || p.tookPart() < time.Second {
		return admin.NodeStatus{}, errUnreachable
	}
	return admin.NodeStatus{}, nil
}

func (s surveyed) VerifyCopies(_ context.Context, addr string, sharedWith []uint32) (admin.VerifiedCopies, error) {
	return s.at(addr).data.VerifyCopies(sharedWith), nil
}

// discardAside accepts ranges that no replica could vouch for, as where the holes of two files overlap. Their rows
// must be there all the same.
func (r *damageRun) discardAside(p admin.Partition) {
	var q admin.DiscardAside
	for _, a := range p.Aside {
		if q.Members = append(q.Members, a.Member); a.Code != errcode.Salvaged {
			r.w.Fail(CheckDurable, "partition %s: %s", p.ID(), a.Reason())
		}
	}
	if len(p.Aside) > 0 {
		r.send(http.MethodPost, "/partitions/"+p.ID().String()+"/discard-aside", q)
	}
}
