package meta

import (
	"testing"
)

func TestGoldenRemoteWithNodeCA(t *testing.T) {
	const row = `{"v":1,"row":{"name":"rome","id":2,"meta":["r:1"],"config":{"secured":true},"node_ca":"PEM"}}`
	for name, user := range map[string]string{rowLinks + "l": `{"name":"l","remote":"rome"}`, rowPair: `{"name":"p","remote":"rome"}`} {
		st := newState()
		if err := st.load(rowRemotes+"rome", []byte(row)); err != nil || string(encodeRow(st.remotes["rome"])) != row {
			t.Fatalf("got %s, %v", encodeRow(st.remotes["rome"]), err)
		}
		if cas, former := st.nodeCAs(); len(cas) > 0 || former["rome"] != "PEM" {
			t.Errorf("nothing names the cluster, and it is trusted: %v", cas)
		}
		err := st.load(name, []byte(`{"v":1,"row":`+user+`}`))
		if cas, _ := st.nodeCAs(); err != nil || cas["rome"] != "PEM" {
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
