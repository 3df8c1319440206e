package meta

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/meta/transcript"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/serving"
)

// callAsAlice sends a request of alice to the leader.
func (c *fakeCluster) callAsAlice(method, path, body string, answer any) int {
	r, w := httptest.NewRequest(method, "/api/v1"+path, strings.NewReader(body)), httptest.NewRecorder()
	c.leader().HTTP().ServeHTTP(w, r.WithContext(serving.WithCaller(r.Context(), "alice at 10.1.1.1")))
	_ = json.Unmarshal(w.Body.Bytes(), answer)
	return w.Code
}

func (c *fakeCluster) events(query string) (list admin.EventList, lines []string) {
	if code := c.callAsAlice("GET", "/events?"+query, "", &list); code != http.StatusOK {
		c.t.Fatalf("%s: status %d", query, code)
	}
	for _, e := range list.Events {
		lines = append(lines, strings.TrimSpace(e.What+" "+e.By))
	}
	return list, lines
}

func TestEventsOutliveTheirLeader(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.command(transcript.Command{Verb: "create", Args: []string{"t", "4", "3"}})
	c.step(time.Minute)
	c.callAsAlice("POST", "/tables/t/envs", `{"set": {"default_ttl": "60"}}`, nil)
	c.callAsAlice("PUT", "/tables/t/name", `{"name": "bad name"}`, nil)
	c.callAsAlice("PUT", "/tables/t/name", `{"name": "u"}`, nil)
	c.callAsAlice("POST", "/security/policy", `{"grant": [{"principal": "bob", "role": "monitor"}]}`, nil)
	c.kill(c.nodes[3])
	c.step(10 * time.Second)
	c.store.elect(2)
	c.step(10 * time.Second)
	c.start(c.nodes[3])
	c.step(3 * time.Second)

	list, got := c.events("since=30s")
	want := []string{
		"table t: default_ttl was set to 60 alice at 10.1.1.1",
		"table u is the new name of table t alice at 10.1.1.1",
		"granted: monitor to bob alice at 10.1.1.1",
		"node 3 is down", "node 2 leads the control plane", "node 3 restarted", "node 3 is up again",
	}
	if !slices.EqualFunc(got, want, strings.HasPrefix) || !list.Stored {
		t.Fatalf("got:\n%s", strings.Join(got, "\n"))
	}
	if _, got := c.events("table=t"); len(got) != 3 {
		t.Errorf("the events of table t: %q", got)
	}
	if last, got := c.events("limit=1"); !last.More || !strings.HasPrefix(got[0], "node 3 is up") {
		t.Errorf("the newest event: %q", got)
	}
	if code := c.callAsAlice("GET", "/events?since=yesterdy", "", nil); code != http.StatusBadRequest {
		t.Errorf("a mistyped time: status %d", code)
	}
}

func (c *fakeCluster) eventRows() (n int) {
	for key := range c.store.rows {
		if strings.HasPrefix(key, string(rowKey(rowEvents))) {
			n++
		}
	}
	return n
}

func (c *fakeCluster) noteEvents(n int) {
	c.leader().command(func(tx *tx) {
		for range n {
			tx.event("table", "t", "set", nil, "\x1b[2J%s", strings.Repeat("x", 2*maxEventBytes))
		}
	}, func(outcome) {})
}

//suite:norace
func TestEventsAreBounded(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	for range admin.MaxEvents/maxEventsAtOnce + 10 {
		c.noteEvents(maxEventsAtOnce + 1)
	}
	kept := c.leader().lead.state.events.list
	last := kept[len(kept)-1].What
	if len(kept) != admin.MaxEvents || c.eventRows() != admin.MaxEvents || len(last) > maxEventBytes+50 || strings.Contains(last, "\x1b") {
		t.Errorf("%d events in memory and %d rows, the last is %q", len(kept), c.eventRows(), last)
	}
}

// A member of an earlier release could not lead with such a row.
func TestEventsAreNotStoredBeforeVersion3(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.leader().lead.state.version = versionRow{metaapi.Version2, metaapi.Version2}
	rows := c.eventRows()
	c.noteEvents(1)
	if list, _ := c.events("limit=1"); c.eventRows() != rows || list.Stored || list.Events[0].Subject != "t" {
		t.Errorf("%d new rows, and %+v", c.eventRows()-rows, list)
	}
}

func TestGoldenEventRow(t *testing.T) {
	const row = `{"v":1,"row":{"id":1798576544100461,"time":"2026-12-29T20:35:44.100461Z","kind":"env","subject":"default_ttl",` +
		`"action":"set","tables":["users"],"what":"table users: default_ttl was set to 60","by":"alice at 10.1.1.1"}}`
	st := newState()
	if err := st.load("event/0001798576544100461", []byte(row)); err != nil || string(encodeRow(st.events.list[0])) != row {
		t.Errorf("got %+v, %v", st.events.list, err)
	}
}

func TestGoldenLinkWithAWitness(t *testing.T) {
	const row = `{"v":1,"row":{"name":"l","table":"t","remote":"rome","role_ms":10000,"group":"shop",` +
		`"witness":{"name":"oslo","cluster":"paris","id":"X","max_loss_ms":30000,"config":{"address":"w:1"}},"enrolment":7,` +
		`"peer_terms":{"lease_ms":10000,"witness":"X"}}}`
	st := newState()
	if err := st.load(rowLinks+"l", []byte(row)); err != nil || string(encodeRow(st.Links["l"])) != row {
		t.Errorf("got %s, %v", encodeRow(st.Links["l"]), err)
	}
}

func TestGoldenRevokedCertificates(t *testing.T) {
	const row = `{"v":1,"row":{"revision":7,"grants":[],"tokens":[],"revoked_certificates":[{"serial":"1f0c","principal":"carol"}]}}`
	st := newState()
	if err := st.load(rowAccess, []byte(row)); err != nil || string(encodeRow(st.policy)) != row {
		t.Errorf("got %+v, %v", st.policy, err)
	}
}

func TestLagIsReportedOnce(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	for _, lagMS := range []int64{500, 31_000, 90_000, 29_000, 31_000, 900, 800} {
		c.leader().command(func(tx *tx) {
			tx.noteLag(admin.Link{LinkPart: admin.LinkPart{Name: "l", Table: "t"}, Out: &admin.LinkSide{State: admin.LinkRunning, LagMS: lagMS}})
		}, func(outcome) {})
		c.step(time.Second)
	}
	if _, got := c.events("table=t"); !slices.Equal(got, []string{"link l is running, and lags by 31s", "link l has caught up"}) {
		t.Errorf("got %q", got)
	}
}

func TestRevokedTokensAreRemembered(t *testing.T) {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	st, token := c.leader().lead.state, access.Token{SHA256: access.Hash("secret"), Principal: "bob"}
	change := func(change access.Change, listed, stored int) {
		t.Helper()
		var p access.Policy
		body, _ := json.Marshal(change)
		c.callAsAlice("POST", "/security/policy", string(body), nil)
		if c.callAsAlice("GET", "/security/policy", "", &p); len(p.RevokedTokens) != listed || len(st.policy.RevokedTokens) != stored {
			t.Errorf("listed %v, and stored %v", p.RevokedTokens, st.policy.RevokedTokens)
		}
	}
	add, revoke := access.Change{AddTokens: []access.Token{token}}, access.Change{RevokeTokens: []string{token.ID()}}
	st.version = versionRow{metaapi.Version3, metaapi.Version3}
	change(add, 0, 0)
	change(revoke, 1, 0)
	st.version = versionRow{metaapi.Version4, metaapi.Version4}
	change(access.Change{}, 1, 1)
	change(add, 0, 0)
	st.events.list = nil
	change(revoke, 1, 1)

	const row = `{"v":1,"row":{"revision":7,"grants":[],"tokens":[],"revoked_tokens":["3f9a1c07be52"]}}`
	if err := st.load(rowAccess, []byte(row)); err != nil || string(encodeRow(st.policy)) != row {
		t.Errorf("got %+v, %v", st.policy, err)
	}
}
