package meta

import (
	"encoding/json"
	"errors"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Release 0.3.0 has stored a writable descriptor for a standby that also feeds a third site.
func TestUpgradeNamesASecondWriter(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome+`,{"name":"oslo","id":3,"meta":["10.3.0.1:34601"]}`,
		`{"name":"a","table":"u","remote":"rome","stream":{"name":"k"},"inbound":{"source":"u"},"read_only":"standby"},`+
			`{"name":"b","table":"u","remote":"oslo","stream":{"name":"k"}}`))
	if c.table("u").ReadOnly == "" {
		t.Fatal("a standby that feeds a third site accepts writes")
	}
	released := c.table("u")
	released.ReadOnly = ""
	c.leader().command(func(tx *tx) { tx.putTable(&released) }, func(outcome) {})
	c.step(time.Second)
	c.store.elect(0)
	c.step(3 * time.Second)
	if role := c.link("a").TableRole; c.nodes[1].takesWrites(c.now) || role.Role != admin.RoleStandby || role.TwoWritersUntil.IsZero() {
		t.Errorf("after the upgrade: %+v", role)
	}
	if events := c.ok("GET", "/api/v1/events", ""); !strings.Contains(events, "had TWO WRITERS") || !strings.Contains(events, "link verify") {
		t.Error(events)
	}
	c.ok("POST", "/api/v1/links/a/seed", `{}`)
	if role := c.link("a").TableRole; !role.TwoWritersUntil.IsZero() {
		t.Errorf("after a resync: %+v", role)
	}
}

func TestStrictFenceStaysWhileItsPeerIsSilent(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, strictSource))
	for _, body := range []string{
		set("", strings.Replace(strictSource, `,"role_ms":10000`, "", 1)),
		set("", strings.Replace(strictSource, `"table":"u"`, `"table":"v"`, 1)),
		`{"remove":["a"],"dry_run":true}`,
	} {
		c.refused("PUT", "/api/v1/links", body, http.StatusConflict, "TWO WRITERS")
	}
	c.refused("DELETE", "/api/v1/links/a", "", http.StatusConflict, "--risk-two-writers")
	if c.step(time.Second); wordOf(c.leader().lead).Tables["a"].Releasing {
		t.Error("a refused edit still keeps the standby from failing over")
	}
	c.ok("PUT", "/api/v1/links", overriding(`{"remove":["a"]}`))
	if u := c.table("u"); u.NeedsRole || u.ReadOnly != "" {
		t.Errorf("after the override: %+v", u)
	}
}

// The file makes this cluster the writer again, although it has handed over.
func TestRebuiltControlPlaneGivesItselfNoLease(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, strictSource))
	c.ok("POST", "/api/v1/links/a/turn", `{"turn":"gone","if":[""]}`)
	c.step(time.Minute)
	st := c.leader().lead.state
	for name := range st.Links {
		st.SetLink(name, nil)
	}
	c.ok("PUT", "/api/v1/links", set(rome, strictSource))
	if c.step(2 * time.Second); c.nodes[1].takesWrites(c.now) {
		t.Error("it accepts writes before its peer has answered")
	}
}

func TestStoredTransitionWaitsForTheNodesToo(t *testing.T) {
	c := newLinkCluster(t)
	c.ok("PUT", "/api/v1/links", set(rome, `{"name":"a","table":"u","remote":"rome","inbound":{"source":"u"},"read_only":"copy"}`))
	c.leader().lead.state.Links["a"].Unresolved = new(linkrole.Unresolved)
	c.ok("POST", "/api/v1/links/a/resolve", `{"resolution":"keep"}`)
	read := func(t *linkrole.Table, link string) error { t.ApplyPeerLinks(link, linkrole.PeerLinks{}); return nil }
	c.leader().decide(func(tx *tx) outcome { return outcomeOf(tx.links().Transition(read, "a")) }, func(outcome) {})
	if c.step(time.Second); c.link("a").TableRole.Unresolved == nil {
		t.Error("the finding has ended, and no node has reported the resync")
	}
}

func TestGoldenLinkThatFollows(t *testing.T) {
	const row = `{"v":1,"row":{"name":"l","table":"t","remote":"paris","turn":"gone","ceded":true,"deferred":true,"handovers":2,"wrote_micros":4,"waived":true,` +
		`"doubt":"unconfirmed","peer":{"partners":[{"name":"rome","id":2}],"rivals":[{"name":"rome","id":2}],"lifted":{"2":5},` +
		`"defers":[{"name":"rome","id":2}],"wrote_micros":6,"created_unix":1,"version4":true,"cut_group":"g"},` +
		`"follows":{"by":"rome","number":7},"abandoned":{"4":8},"reconciled":3,` +
		`"peer_resync":{"why":"w","removed":[5],"fetched":true,"relay":{"5":2},"due":true,"after":2,"again":true},"relayed":{"5":1},` +
		`"unresolved":{"why":"w","there":true,"link":"m","unlinked":true,"origin":5,"older_origin":true,"seed":2,"created_unix":3,"earlier":{"why":"v"}},"peer_yield":1,"two_writers_unix":9}}`
	st := newState()
	testenv.Must(t, st.load(rowLinks+"l", []byte(row)))
	var got, want any
	stored := encodeRow(st.Links["l"])
	testenv.Must(t, errors.Join(json.Unmarshal(stored, &got), json.Unmarshal([]byte(row), &want)))
	if !reflect.DeepEqual(got, want) || !st.Links["l"].PeerIsLost() {
		t.Errorf("got %s", stored)
	}
}
