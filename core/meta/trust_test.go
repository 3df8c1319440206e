package meta

import (
	"testing"
)

func TestGoldenRemoteWithNodeCA(t *testing.T) {
	const row = `{"v":1,"row":{"name":"rome","id":2,"meta":["r:1"],"config":{"secured":true},"node_ca":"PEM"}}`
	for name, user := range map[string]string{rowLinks + "l": `{"name":"l","remote":"rome"}`, rowPair: `{"name":"p","remote":"rome"}`} {
		st := newState()
		if err := st.load(rowRemotes+"rome", []byte(row)); err != nil || string(encodeRow(st.Remotes["rome"])) != row {
			t.Fatalf("got %s, %v", encodeRow(st.Remotes["rome"]), err)
		}
		if cas, former := st.NodeCAs(); len(cas) > 0 || former["rome"] != "PEM" {
			t.Errorf("nothing names the cluster, and it is trusted: %v", cas)
		}
		err := st.load(name, []byte(`{"v":1,"row":`+user+`}`))
		if cas, _ := st.NodeCAs(); err != nil || cas["rome"] != "PEM" {
			t.Errorf("with row %s: %v, %v", name, cas, err)
		}
	}
}

func TestNodeCAIsChecked(t *testing.T) {
	const set = `{"remotes":[{"name":"rome","id":9,"meta":["r:1"],"node_ca":"ca.crt"}]}`
	old, _ := oldCluster(t)
	linkCluster{old}.refused("PUT", "/api/v1/links", set, 409, "needs cluster version 4")
	newLinkCluster(t).refused("PUT", "/api/v1/links", set, 400, "is not PEM")
}

// The other cluster may lack such a link, and would answer as it does to wrong credentials.
func TestCredentialsAreNotTriedOnALinkThatComesOrGoes(t *testing.T) {
	c := standbyOfRome(t)
	st := c.leader().lead.state
	for i := range st.Pair.Members {
		m, k := &st.Pair.Members[i], new(link)
		k.Name, k.Table, k.TableID, k.Remote = m.Link, m.Name, m.ID, "rome"
		st.Links[k.Name], m.Joining = k, false
	}
	for _, first := range [][2]bool{{true, false}, {false, true}} {
		m := st.Pair.Member(st.Links["k1"].TableID)
		m.Joining, m.DroppedByOwner = first[0], first[1]
		if got := c.leader().LinkPerRemote(); len(got) != 1 || got["k2"].Name != "rome" {
			t.Errorf("with %+v: got %v, want link k2", m, got)
		}
	}
}
