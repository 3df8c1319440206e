package replica

import (
	"encoding/json"
	"testing"

	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// An election or a new descriptor after the recovered log is no lost write.
func TestOnlyLostRowsSetAReplicaAside(t *testing.T) {
	for lost, want := range []errcode.Code{errcode.Superseded, errcode.Superseded, errcode.Ahead} {
		c := newCluster(t, 1)
		c.create(1)
		g, n, logged := c.leader(), c.nodes[0], make(chan error, 1)
		testenv.Must(t, put(g, key(1), "v").Err)
		g.SetTable(json.RawMessage("{}"), func(err error) { logged <- err })
		testenv.Must(t, <-logged)
		st := g.Status()
		testenv.Must(t, n.host.Retire(salvage.Retire{Replica: g.id, Aside: errcode.Ahead, Kept: salvage.Position{Index: st.LastIndex - uint64(lost), Term: st.LastTerm}}))
		n.stop()
		n.start()
		if got := n.host.Stopped(); n.host.Group(c.p) != nil || len(got) != 1 || got[0].Condition.Code != want || got[0].LastIndex != st.LastIndex {
			t.Errorf("with %d entries lost: %+v, want %s", lost, got, want)
		}
	}
}

func TestGoldenRecoveryRecords(t *testing.T) {
	for text, into := range map[string]any{
		`{"index":7,"members":null,"epoch":3,"floor":2,"repairs":1,"holes":[{"from":"AAFh","to":"//8="}]}`: new(conf),
		`{"term":2,"holes":null,"salvaged":1800000000000000}`:                                              new(history),
		`{"code":"ahead","reason":"r","held":true,"retired":true,"epoch":1,"applied":9,"newest":5,` +
			`"trail":{"timelines":"00000000000000ab@3","index":9},"size_bytes":100}`: new(stopMark),
	} {
		if err := json.Unmarshal([]byte(text), into); err != nil || string(mustJSON(into)) != text {
			t.Errorf("%s reads as %s: %v", text, mustJSON(into), err)
		}
	}
}
