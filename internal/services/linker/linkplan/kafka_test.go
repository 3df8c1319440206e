package linkplan

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// emptyCluster has one empty table, and no links.
type emptyCluster struct {
	PairControl
	info admin.Info
}

func (c emptyCluster) Info(context.Context) (admin.Info, error)                { return c.info, nil }
func (emptyCluster) Links(context.Context) ([]admin.Link, error)               { return nil, nil }
func (emptyCluster) RemovedLinks(context.Context) ([]admin.RemovedLink, error) { return nil, nil }
func (emptyCluster) Feeds(context.Context) ([]admin.Feed, error)               { return nil, nil }
func (emptyCluster) Remotes(context.Context) ([]admin.Remote, error)           { return nil, nil }
func (emptyCluster) HasRows(context.Context, string) (bool, error)             { return false, nil }

func (emptyCluster) Tables(context.Context, bool) ([]admin.Table, error) {
	return []admin.Table{{Name: "users", Partitions: 4}}, nil
}

func (emptyCluster) ApplyLinks(context.Context, admin.LinkSet) ([]admin.LinkChange, error) {
	return nil, nil
}

// plans returns the plans of a link's source and target.
func plans(t *testing.T, info admin.Info, opts Options) (list []*Plan) {
	file, err := links.Parse("links.yaml", []byte(`
clusters: [{name: paris, id: 1, meta: ["paris:1"]}, {name: rome, id: 2, meta: ["rome:1"]}]
kafka: [{name: k, brokers: ["k:1"], tls: {system_roots: true}}]
links: [{name: users, table: users, from: paris, to: rome, kafka: k}]`))
	if err != nil {
		t.Fatal(err)
	}
	opts.File, opts.Connect = file, func(c *links.Cluster) Control { info.ID = c.ID; return emptyCluster{info: info} }
	for i := range file.Clusters {
		plan, err := New(opts).Plan(t.Context(), &file.Clusters[i])
		if err != nil {
			t.Fatal(err)
		}
		list = append(list, plan)
	}
	return list
}

func TestNewKafkaKeysWaitForTheUpgrade(t *testing.T) {
	for _, plan := range plans(t, admin.Info{}, Options{}) {
		if !strings.Contains(fmt.Sprint(plan.Errors), "need cluster version 2 at "+plan.Cluster) {
			t.Errorf("%s: %v", plan.Cluster, plan.Errors)
		}
	}
}

func TestPlanChecksTheTargetsACLs(t *testing.T) {
	check := func(_ context.Context, c *links.InboundConfig, group string) []string {
		return []string{c.Topic + " " + group}
	}
	list := plans(t, admin.Info{ClusterVersion: metaapi.Version2}, Options{CheckReader: check})
	source, target := list[0], list[1]
	if len(source.Errors)+len(source.Notes)+len(target.Errors) > 0 || len(target.Notes) != 1 ||
		target.Notes[0].What != "pegasus.paris.users pegasus.rome.users" {
		t.Errorf("source %+v, target %+v", source, target)
	}
}

func TestNewFeedFormatsWaitForTheUpgrade(t *testing.T) {
	for settings, refused := range map[string]bool{
		"format: debezium": false, "format: flat": true, "format: connect": true, "resolved: 1s, resolved_topic: t": true,
	} {
		file, err := links.Parse("links.yaml", []byte(`
clusters: [{name: paris, id: 1, meta: ["paris:1"]}]
kafka: [{name: k, brokers: ["k:1"]}]
feeds: [{name: f, table: users, from: paris, kafka: k, `+settings+`}]`))
		if err != nil {
			t.Fatal(err)
		}
		connect := func(*links.Cluster) Control {
			return emptyCluster{info: admin.Info{ID: 1, ClusterVersion: metaapi.Version2}}
		}
		plan, err := New(Options{File: file, Connect: connect}).Plan(t.Context(), &file.Clusters[0])
		if err != nil || strings.Contains(fmt.Sprint(plan.Errors), "need cluster version 3") != refused {
			t.Errorf("%s: %+v, %v", settings, plan, err)
		}
	}
}

func (emptyCluster) Pair(context.Context) (*admin.Pair, error) { return nil, nil }
