package sim

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// No site gets a majority of a partition through drains, repairs, splits and outages of sites, and
// the leaders end at their home site.
func TestSites(t *testing.T) {
	for i := range uint64(cmp.Or(*seedsFlag, testenv.Count(1, testenv.Soak(3, 100)))) {
		InWorld(*seedFlag+i, nil, func(w *World) {
			o := RandomOptions(w)
			o.Nodes, o.RepairDelay, o.overSites = 5+w.Rand.IntN(3), 3*time.Second, true
			c := NewCluster(w, o)
			defer c.End()
			r := sitesRun{&damageRun{runner: runner{c: c, w: w}, counts: map[string]int{}}}
			if r.run(); w.Err() != nil {
				t.Errorf("seed %d: %v", *seedFlag+i, w.Err())
			}
		})
	}
}

// sitesRun has the operator of TestDamage.
type sitesRun struct{ *damageRun }

func (r sitesRun) run() {
	r.await(settleLimit, "all nodes join", func() (string, bool) {
		nodes := ask[admin.NodeList[admin.Node]](r.damageRun, "/nodes").Nodes
		return fmt.Sprint(nodes), len(nodes) == len(r.c.ids)
	})
	if r.table = r.createTable("t", 2); r.table == nil {
		return
	}
	method, _ := admin.EditEnvsRoute.Split()
	r.await(settleLimit, "the table has home sites", func() (string, bool) {
		r.send(method, "/tables/t/envs", admin.EditEnvs{Set: map[string]string{spread.HomeSitesEnv: "b,c"}})
		return "it has no envs", len(ask[admin.Table](r.damageRun, "/tables/t").Envs) > 0
	})
	r.load = &Load{Table: r.table, Clients: 3, Think: 300 * time.Millisecond}
	r.load.Start(r.c)
	r.watch()
	steps := []func(){r.drain, r.drain, r.splitTable, r.loseSite, r.loseNode, r.grow}
	for _, i := range r.w.Rand.Perm(len(steps)) {
		steps[i]()
		r.pass(0, 5*time.Second)
	}
	r.settle()
	r.await(recoverIn, "leaders at home", func() (string, bool) {
		return "some are elsewhere", !slices.ContainsFunc(r.c.groupsOf(r.table)[1:], func(id keys.PartitionID) bool {
			_, n := r.c.leaderOf(id)
			return n == nil || n.Rack != "b"
		})
	})
	if r.w.Err() == nil {
		r.audit()
	}
}

func (r sitesRun) pass(least, most time.Duration) {
	_ = r.w.Run(r.w.Now() + r.w.Between(least, most)) // the world keeps a failure
}

// watch checks raft's own configurations, and not the control plane's picture of them.
func (r sitesRun) watch() {
	for _, id := range r.c.groupsOf(r.table)[1:] {
		if g, _ := r.c.leaderOf(id); g != nil {
			var voters spread.Sites
			for _, m := range g.Status().Members {
				if !m.Learner {
					voters = append(voters, r.c.nodes[m.Node].Rack)
				}
			}
			if voters.Excess() > 0 {
				r.w.Fail(CheckInvariants, "partition %s has its voters at the sites %v", id, voters)
			}
		}
	}
	r.w.After(20*time.Millisecond, r.watch)
}

func (r sitesRun) grow() {
	r.send(http.MethodPut, "/tables/t/replicas", admin.SetReplicas{Replicas: 3 + 2*r.w.Rand.IntN(2)})
}

func (r sitesRun) loseSite() {
	site := r.c.All()[r.w.Rand.IntN(spread.MinSites)].Rack
	r.lose(slices.DeleteFunc(r.c.All(), func(n *Node) bool { return n.Rack != site })...)
}

func (r sitesRun) loseNode() { r.lose(r.c.All()[r.w.Rand.IntN(len(r.c.ids))]) }

// lose keeps nodes down for longer than the repair delay.
func (r sitesRun) lose(nodes ...*Node) {
	for _, n := range nodes {
		if n.Up() {
			n.Crash()
		}
	}
	r.pass(10*time.Second, 25*time.Second)
	r.c.startAll()
}
