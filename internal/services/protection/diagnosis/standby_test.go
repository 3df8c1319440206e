package diagnosis

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// paired is a cluster with two tables, in a pair with paris.
type paired struct {
	unreadable
	pair  admin.Pair
	links []admin.Link
}

func pairedAs(role, peer admin.SiteRole, state string, pair admin.Pair) *paired {
	pair.Name, pair.Remote = "eu", "paris"
	c := &paired{pair: pair}
	for _, table := range []string{"orders", "users"} {
		c.links = append(c.links, admin.Link{
			LinkPart: admin.LinkPart{Name: table, Table: table, Remote: "paris", Stream: &admin.LinkStream{}, Inbound: &admin.LinkInbound{}},
			Pair:     "eu", TableRole: &admin.TableRole{Role: role, Peer: peer},
			Out: &admin.LinkSide{State: admin.LinkRunning}, In: &admin.LinkSide{State: state, States: map[string]int{state: 1}},
		})
	}
	return c
}

func (c *paired) Links(context.Context) ([]admin.Link, error)   { return c.links, nil }
func (c *paired) Pair(context.Context) (*admin.Pair, error)     { return &c.pair, nil }
func (*paired) Feeds(context.Context) ([]admin.Feed, error)     { return nil, nil }
func (*paired) Jobs(context.Context) ([]admin.Job, error)       { return nil, nil }
func (*paired) Streams(context.Context) ([]admin.Stream, error) { return nil, nil }

func TestWhatASiteSaysOfTheOther(t *testing.T) {
	const (
		silent   = linkverdict.StateSilent
		unknown  = "this cluster serves reads only, and the writer paris is silent, so writes may be refused everywhere"
		former   = "this cluster redirects its clients, and the writer paris is silent, so writes may be refused everywhere"
		standby  = "this cluster serves reads only, as a standby of paris"
		failover = "pegasus site failover --peer paris --dry-run --context r"
	)
	unheard := func(ms int64) admin.Pair { return admin.Pair{Unheard: "no answer", UnheardMS: ms} }
	rebuilt := admin.Pair{Unheard: "not paired", UnheardMS: 60_000, Rejected: true}
	alone := new(health.Survey).Explain(t.Context(), unreadable{}) // it has no nodes
	for name, c := range map[string]struct {
		*paired
		serving, severity, fix string
	}{
		"a healthy standby":        {pairedAs(admin.RoleStandby, admin.RoleWriter, admin.LinkRunning, admin.Pair{}), standby, "", ""},
		"an election":              {pairedAs(admin.RoleStandby, "", admin.LinkRunning, unheard(5000)), standby, admin.SeverityBlocked, "start cluster paris"},
		"a dead writer":            {pairedAs(admin.RoleStandby, "", silent, unheard(60_000)), unknown, admin.SeverityCritical, failover},
		"after a switchover":       {pairedAs(admin.RoleRedirecting, "", silent, unheard(60_000)), former, admin.SeverityCritical, failover},
		"only rows arrive":         {pairedAs(admin.RoleStandby, "", admin.LinkRunning, unheard(60_000)), unknown, admin.SeverityCritical, failover},
		"an older leader":          {pairedAs(admin.RoleStandby, "", silent, unheard(0)), unknown, admin.SeverityCritical, failover},
		"a rebuilt writer":         {pairedAs(admin.RoleStandby, "", silent, rebuilt), unknown, admin.SeverityCritical, "--force"},
		"only the stream is quiet": {pairedAs(admin.RoleStandby, admin.RoleWriter, silent, admin.Pair{}), standby, admin.SeverityBlocked, "cluster health"},
		"a dead standby":           {pairedAs(admin.RoleWriter, "", silent, unheard(60_000)), alone.Serving, admin.SeverityBlocked, "start cluster paris"},
		"a rebuilt standby":        {pairedAs(admin.RoleWriter, "", admin.LinkPaused, rebuilt), alone.Serving, admin.SeverityBlocked, "pegasus site pair r paris"},
	} {
		h := HealthFor(t.Context(), new(health.Survey), c.paired, func(string) string { return "--context r" })
		if h.Serving != c.serving || h.Healthy != alone.Healthy || !slices.Equal(h.Problems, alone.Problems) {
			t.Errorf("%s: %q, with the problems %q", name, h.Serving, h.Problems)
		}
		found := slices.DeleteFunc(h.Findings, func(f admin.Finding) bool {
			return slices.ContainsFunc(alone.Findings, func(o admin.Finding) bool { return o.Code == f.Code })
		})
		if c.severity == "" && len(found) > 0 ||
			c.severity != "" && (len(found) != 1 || found[0].Severity != c.severity || !strings.Contains(found[0].Fix, c.fix)) {
			t.Errorf("%s: %+v", name, found)
		}
	}
}
