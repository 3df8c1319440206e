package meta

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

func TestGoldenPair(t *testing.T) {
	const change = `[{"revision":3,"time":"2027-01-03T00:00:00Z","by":"alice","what":"drop table t"}]`
	const row = `{"v":1,"row":{"name":"p","site":"paris","remote":"rome","first":"paris","exclude":["tmp*"],"active_active":true,"strict":true,` +
		`"backup_to":"file:///b","terms":"ab","config":{},"owner":"paris","term":2,"resigned":true,"revision":3,"received":1,"revisions":[{"first":2,"last":3}],` +
		`"dropped":[{"key":"k0","link":"t"}],"settings":{"feed f":{"key":"paris-1","value":{}}},"revocations":{"cd/1":5},` +
		`"pending":` + change + `,"unsent":` + change + `,"members":[{"key":"k1","link":"t-2","name":"t","home":"rome","id":4,"copied":true,"short":true,` +
		`"joining":true,"orphaned":true,"renamed":true,"dropping":true,"stray":true,"expanded":"ef"}],"former":[{"key":"k0","id":3}],"applied":{"feed f":{"key":"paris-1","hash":"01"}},` +
		`"adopt":[7],"alone":true,"last_drop":3,"delivered":5}}`
	st := newState()
	if err := st.load(rowPair, []byte(row)); err != nil || string(encodeRow(st.Pair)) != row {
		t.Errorf("got %s, %v", encodeRow(st.Pair), err)
	}
}

const pairWithRome = `{"remotes":[{"name":"rome","id":2,"meta":["rome:1"]}],"links":[],` +
	`"pair":{"name":"p","site":"fra1","remote":"rome","first":"rome","exclude":["tmp*"],"terms":"same"}}`

func (c *fakeCluster) wantAnswer(method, path, body string, status int, text string) {
	c.t.Helper()
	if code, got := c.request(c.store.leader, method, "/api/v1"+path, body); code != status || !strings.Contains(got, text) {
		c.t.Fatalf("%s %s: %d %s, want %d with %q", method, path, code, got, status, text)
	}
}

func TestPairNeedsVersion4(t *testing.T) {
	c, _ := oldCluster(t)
	c.wantAnswer(http.MethodPut, "/links", pairWithRome, http.StatusConflict, "pegasus cluster upgrade")
}

// follow has the cluster apply a catalog of rome, whose tables are not ready for links. They are given as KEY:NAME.
func (c *fakeCluster) follow(revision int64, tables ...string) {
	var list []admin.CatalogTable
	for _, table := range tables {
		key, name, _ := strings.Cut(table, ":")
		list = append(list, admin.CatalogTable{
			TableIdentity: admin.TableIdentity{Key: key, Link: key}, Name: name, Home: "rome", Copy: &admin.TableCopy{Name: name, Partitions: 2},
		})
	}
	c.hearRome(revision, list...)
}

func (c *fakeCluster) hearRome(revision int64, tables ...admin.CatalogTable) {
	catalog := &admin.Catalog{Terms: "same", CatalogState: admin.CatalogState{Owner: "rome", Term: 1, Revision: revision}, Tables: tables}
	for ran := true; ran; {
		c.leader().lead.links.PairWatch.RecordAnswer(admin.CatalogAnswer{Catalog: catalog}, c.now, nil)
		c.text(func(tx *tx) outcome { ran = tx.links().NextPairStep(map[string]bool{}); return done })
	}
	c.step(3 * time.Second)
}

func standbyOfRome(t *testing.T) *fakeCluster {
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	c.leader().lead.links.Pairs = struct{ pairing.Expander }{}
	c.wantAnswer(http.MethodPut, "/links", pairWithRome, http.StatusOK, `"pair"`)
	c.follow(5, "k1:a", "k2:b")
	return c
}

func TestStandbyRefusesChangesByEitherProtocol(t *testing.T) {
	c := standbyOfRome(t)
	before := c.showTables()
	const refusal = "cluster rome owns the catalog"
	c.wantAnswer(http.MethodDelete, "/tables/a", "", http.StatusConflict, refusal)
	c.wantAnswer(http.MethodPost, "/tables", `{"name":"c","partitions":2}`, http.StatusConflict, refusal)
	c.wantAnswer(http.MethodDelete, "/remotes/rome", "", http.StatusConflict, "site unpair")
	var dropped wire.DropAppResponse
	if c.call("RPC_CM_DROP_APP", &wire.DropAppRequest{AppName: "a"}, &dropped); dropped.Err != wire.ErrInvalidState || c.showTables() != before {
		t.Errorf("a drop by the client protocol: %v\n%s", dropped.Err, c.showTables())
	}
	c.wantAnswer(http.MethodPost, "/tables", `{"name":"tmp1","partitions":2}`, http.StatusOK, "tmp1")
	c.wantAnswer(http.MethodGet, "/catalog/3", "", http.StatusNotFound, "not paired")
	c.wantAnswer(http.MethodGet, "/catalog/2", "", http.StatusOK, `"received":5`)

	c.wantAnswer(http.MethodPut, "/links", `{"remotes":[],"links":[],"unpair":true}`, http.StatusOK, "remove")
	if a := c.leader().lead.state.tableByName("a"); a != nil || c.leader().lead.state.tableByName("tmp1") == nil {
		t.Errorf("after unpairing: %+v", a)
	}
}

func TestStandbyExchangesNamesAndIgnoresAnOlderCatalog(t *testing.T) {
	c := standbyOfRome(t)
	c.follow(8, "k1:b", "k2:a")
	c.follow(6, "k1:c")
	if st := c.leader().lead.state; fmt.Sprint(st.tables[1].Name, " ", st.tables[2].Name, " ", st.tables[2].Status) != "b a available" {
		t.Error(c.showTables())
	}
	c.wantAnswer(http.MethodGet, "/pair", "", http.StatusOK, "cluster rome has lost changes of the catalog")
}

func TestCopyGetsItsReplicasAfterADrain(t *testing.T) {
	c := standbyOfRome(t)
	replicas := func(table string) int32 { return c.leader().lead.state.tableByName(table).ReplicaCount }
	tables := []string{"k1:a", "k2:b", "k3:short", "k4:chosen"}
	c.wantAnswer(http.MethodPut, "/nodes/3/draining", `{"draining":true}`, http.StatusOK, "")
	c.follow(6, tables...)
	c.wantAnswer(http.MethodGet, "/pair", "", http.StatusOK, "table short has only 2 of 3 replicas at fra1, and 1 more")
	c.wantAnswer(http.MethodGet, "/catalog/2", "", http.StatusOK, "only 2 of 3 replicas")

	c.wantAnswer(http.MethodPut, "/tables/chosen/replicas", `{"replicas":1}`, http.StatusOK, "")
	c.wantAnswer(http.MethodPut, "/nodes/3/draining", `{"draining":false}`, http.StatusOK, "")
	c.follow(6, tables...)
	if problems := c.leader().lead.links.PairStatus().Problems; replicas("short") != 3 || replicas("chosen") != 1 || len(problems) > 0 {
		t.Errorf("%d and %d replicas, and the problems %q", replicas("short"), replicas("chosen"), problems)
	}
}

// farIDs expands links that store only the id of the remote table.
type farIDs struct{ pairing.Expander }

func (farIDs) Link(pair *admin.PairPart, q pairing.LinkOrder, _ *admin.LinkPart) (admin.LinkPart, error) {
	return admin.LinkPart{
		Name: q.Name, Table: q.Table, Remote: pair.Remote, ReadOnly: "a copy",
		Inbound: &admin.LinkInbound{Source: q.PeerTable.Name, Config: fmt.Append(nil, q.PeerTable.ID)},
	}, nil
}

func TestPairCorrectsALinkFromAnOutdatedPlan(t *testing.T) {
	c := standbyOfRome(t)
	c.leader().lead.links.Pairs = farIDs{}
	farID := func(id int32) string {
		c.hearRome(5, admin.CatalogTable{
			TableIdentity: admin.TableIdentity{Key: "k1", Link: "k1"}, Name: "a", Home: "rome",
			Copy: &admin.TableCopy{ID: id, Name: "a", Partitions: 2, Available: true},
		})
		return string(c.leader().lead.state.Links["k1"].Inbound.Config)
	}
	farID(7)
	before, _ := json.Marshal([]admin.LinkPart{c.leader().lead.state.Links["k1"].LinkPart})
	planned := strings.Replace(pairWithRome, `"links":[]`, `"links":`+string(before), 1)
	farID(8) // rome was rebuilt
	c.wantAnswer(http.MethodPut, "/links", planned, http.StatusOK, "")
	if got := farID(8); got != "8" {
		t.Errorf("the link keeps the remote table %s of an outdated plan", got)
	}
}
