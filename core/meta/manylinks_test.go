package meta

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

// twoLinks returns a cluster whose writes end only at stepMetas.
func twoLinks(t *testing.T) linkCluster {
	c := newLinkCluster(t)
	link := func(table string) string {
		return `{"name":"` + table + `","table":"` + table + `","remote":"rome","stream":{"name":"kafka/k/` + table + `"},"inbound":{"source":"` + table + `"}}`
	}
	c.ok("PUT", "/api/v1/links", set(rome, link("u"), link("v")))
	c.store.now = false
	return c
}

func TestCommandsOnLinksOfOtherTablesShareAWrite(t *testing.T) {
	c := twoLinks(t)
	s, txs, ends := c.leader(), []*tx{}, []bool{}
	for _, command := range []struct {
		link  string
		fence bool
	}{{"u", true}, {"v", true}, {"v", false}, {"u", false}, {"absent", true}} {
		caller{Service: s, link: command.link}.decide(func(tx *tx) outcome {
			txs = append(txs, tx)
			return outcomeOf(tx.links().Transition(func(t *linkrole.Table, link string) error {
				return t.SetFence(link, &admin.GiveUp{GivenUp: command.fence})
			}, command.link))
		}, func(o outcome) { ends = append(ends, o.ok()) })
	}
	for range 5 {
		c.stepMetas()
	}
	if !slices.Equal(ends, []bool{true, true, true, true, false}) || txs[1] == txs[2] || txs[2] != txs[3] {
		t.Fatalf("outcomes %v, writes %p", ends, txs)
	}
	st := s.lead.state
	if u, v := st.Links["u"], st.Links["v"]; u.FenceReason+v.FenceReason != "" || u.SyncID <= v.SyncID || int64(st.settings.LastGeneration) != u.SyncID {
		t.Errorf("%+v, %+v, and the last number is %d", u, v, st.settings.LastGeneration)
	}
}

func TestStartupFenceStaysUntilAFailoverIsStored(t *testing.T) {
	c := twoLinks(t)
	s := c.leader()
	s.lead.links.Startup.Pending["rome"] = true
	ctx, timeOut := context.WithCancel(t.Context())
	s.links.AskPeer = convertAskPeer(func(context.Context, []string) (PeerWord, error) {
		timeOut()
		return PeerWord{GivenUp: map[string]GivenUp{"u": {Number: 7}, "v": {Number: 7}}}, nil
	})
	s.links.PollPeer(ctx, links.Peer{Name: "rome", Links: []string{"u", "v"}})
	for _, name := range []string{"u", "v"} {
		if held := s.lead.links.Startup.Apply(new(c.table(name))); held.ReadOnly == "" && held.Turn != metaapi.TurnGone {
			t.Errorf("table %s accepts writes", name)
		}
	}
}

func TestJobsShareAWrite(t *testing.T) {
	c := twoLinks(t)
	s, stored := c.leader(), []int{}
	for _, id := range []string{"a", "b", "c", "d"} {
		jobStore{s}.PutJob(&job.Job{ID: id, Kind: "k", Phase: job.Running}, func(err error) {
			if stored = append(stored, len(s.lead.state.jobs)); err != nil {
				t.Error(err)
			}
		})
	}
	for range 5 {
		c.stepMetas()
	}
	if !slices.Equal(stored, []int{1, 4, 4, 4}) {
		t.Errorf("at the end of each command, %v jobs were stored", stored)
	}
}

// A retried switchover can finish or undo a drain only after it has taken that over.
func TestNewTableDoesNotKeepADrainFromEnding(t *testing.T) {
	c := newLinkCluster(t)
	const link = `{"name":%q,"table":%[1]q,"remote":"rome","group":"p","stream":{"name":"kafka/k/%[1]s"},"inbound":{"source":%[1]q}}`
	c.ok("PUT", "/api/v1/links", set(rome, fmt.Sprintf(link, "u"), fmt.Sprintf(link, "v")))
	c.ok("POST", "/api/v1/links/u/turn", `{"turn":"leaving","if":[""],"run":"a"}`)
	l, pair := c.leader().lead, &pairing.State{}
	pair.Name, pair.Remote, pair.Site, pair.Owner = "p", "rome", "here", "here"
	for _, name := range []string{"u", "v"} { // the standby has a copy of neither
		pair.Members = append(pair.Members, pairing.Member{TableIdentity: admin.TableIdentity{Key: name, Link: name}, Name: name, ID: c.table(name).ID})
	}
	l.state.Pair, l.links.PairWatch.Peer.Catalog = pair, new(admin.Catalog)
	c.refused("POST", "/api/v1/links/v/turn", `{"turn":"leaving","if":[""],"run":"b"}`, 409, "has no copy")
	c.ok("POST", "/api/v1/links/u/turn", `{"turn":"leaving","if":["leaving"],"run":"b"}`)
	c.ok("POST", "/api/v1/links/u/turn", `{"turn":"serving","if":["leaving"],"run":"b"}`)
}
