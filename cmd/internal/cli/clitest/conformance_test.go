package clitest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
)

// TestFakeConforms sends the same requests to the fake and to a real cluster, and compares the answers.
func TestFakeConforms(t *testing.T) {
	fake, cluster := NewFake(), startLikeFake(t)
	addFixtures(t, fake, cluster)
	sent, refused := map[*routes.Declaration]bool{}, map[*routes.Declaration]bool{}
	for i, s := range conformanceSteps(testenv.FreeAddr(t)) {
		settle(t, cluster)
		got, want := s.outcome(t, fake.HTTP), s.outcome(t, cluster)
		sent[s.route] = true
		refused[s.route] = refused[s.route] || strings.HasPrefix(got, "refused")
		if s.differs == "" && got != want {
			t.Errorf("step %d, %s:\nfake: %s\nreal: %s", i, s.route.Pattern, got, want)
		} else if s.differs != "" && got == want {
			t.Errorf("step %d, %s: both answer %s, although %s", i, s.route.Pattern, got, s.differs)
		}
	}
	for route := range fake.answers {
		if !sent[route] {
			t.Errorf("the fake answers %s: add a step for each of its outcomes", route.Pattern)
		}
	}
	for route := range fake.checks {
		if !refused[route] {
			t.Errorf("the fake checks %s: add a step that it refuses", route.Pattern)
		}
	}
}

// conformanceSteps run in order, so a read shows the effect of the changes before it. Nothing
// listens at remoteAddr.
func conformanceSteps(remoteAddr string) []step {
	var (
		cluster    = ask(admin.ClusterView, "name id cluster_version node")
		nodes      = ask(admin.NodesView, "id state draining labels rack")
		upgrade    = ask(admin.UpgradeRoute, "cluster_version newest_version state")
		tables     = "name partitions replicas envs default_ttl"
		partitions = "table index replicas_wanted"
		links      = "name table remote inbound source"
		jobs       = "id kind"
		policy     = ask(admin.PolicyRoute, "principal role table")

		rome       = admin.Remote{Name: "rome", ID: 2, Meta: []string{remoteAddr}}
		movedRome  = admin.Remote{Name: "rome", ID: 2, Meta: []string{remoteAddr, remoteAddr}}
		link       = admin.LinkPart{Name: "u", Table: "users", Remote: "rome", Inbound: &admin.LinkInbound{Source: "users"}}
		editedLink = admin.LinkPart{Name: "u", Table: "users", Remote: "rome", Inbound: &admin.LinkInbound{Source: "people"}}
		orders     = admin.Create{Name: "orders", Partitions: 2, Replicas: 2, Envs: map[string]string{"default_ttl": "5"}}
	)
	putLinks := func(dryRun bool, r admin.Remote, k admin.LinkPart) step {
		set := admin.LinkSet{DryRun: dryRun, Remotes: []admin.Remote{r}, Links: []admin.LinkPart{k}}
		return send(admin.PutLinksRoute, set, "kind name action")
	}
	grant := func(role access.Role) step {
		change := access.Change{Grant: []access.Grant{{Principal: "alice", Role: role, Table: "users"}}}
		return send(admin.ChangePolicyRoute, change, "")
	}
	split := func(table string, to any) step {
		return ask(admin.SplitPlanRoute.At(table).With("partitions", to), "table from to")
	}
	return []step{
		cluster, nodes, upgrade,
		ask(admin.EventsRoute, "stored"),
		ask(admin.BalancePlanRoute, ""),
		ask(admin.BalanceRoute, ""),
		ask(admin.ProtectionRoute, ""),
		ask(admin.SiteSettingsRoute, ""),
		ask(admin.RebuildPlanRoute, ""),
		send(admin.FinalizeRoute, admin.Finalize{Version: metaapi.NewestVersion}, ""),
		send(admin.FinalizeRoute, admin.Finalize{Version: metaapi.NewestVersion + 1}, ""),
		send(admin.FinalizeRoute, admin.Finalize{Version: metaapi.NewestVersion - 1}, ""),
		upgrade,

		split("users", 8), split("users", 16), split("users", 4), split("users", 12), split("users", "many"),
		split("old", 8), split("absent", 8),
		send(admin.CreateTableRoute, orders, tables).inDryRun(),
		ask(admin.TablesRoute, tables),
		send(admin.CreateTableRoute, orders, tables),
		send(admin.CreateTableRoute, orders, tables),
		send(admin.CreateTableRoute, orders, tables).inDryRun(),
		send(admin.CreateTableRoute, admin.Create{Name: "users", Partitions: 4, Envs: usersEnvs(), IfNotExists: true}, tables),
		send(admin.CreateTableRoute, admin.Create{Name: "users", Partitions: 8, IfNotExists: true}, tables),
		send(admin.CreateTableRoute, admin.Create{Name: "odd", Partitions: 3}, tables),
		ask(admin.TablesRoute, tables+" status"),
		ask(admin.TablesRoute.With("dropped", true), "name status"),
		ask(admin.PartitionsView, partitions),
		ask(admin.PartitionsView.With("table", "orders"), partitions),
		ask(admin.PartitionsView.With("table", "absent"), partitions),
		ask(admin.RecoveriesRoute, "table"),
		ask(admin.RecoveriesRoute.With("table", "users"), "table"),
		ask(admin.RecoveriesRoute.With("table", "absent"), "table"),
		ask(admin.LostRangesRoute, "table"),

		putLinks(true, rome, link), ask(admin.LinksRoute, links), ask(admin.RemotesRoute, "name id meta"),
		putLinks(false, rome, link), putLinks(false, rome, link),
		putLinks(true, movedRome, editedLink), ask(admin.LinkRoute.At("u"), links),
		putLinks(false, movedRome, editedLink), ask(admin.LinksRoute, links), ask(admin.RemotesRoute, "name id meta"),
		putLinks(true, movedRome, admin.LinkPart{Name: "empty"}).differing("the fake validates no links"),
		ask(admin.LinkRoute.At("absent"), links),
		ask(admin.FeedsRoute, "name table"),
		ask(admin.FeedRoute.At("changes"), "name table"),
		ask(admin.FeedRoute.At("absent"), "name table"),
		ask(admin.PairRoute, "pair name"),
		send(admin.PutStreamRoute.At("users"), admin.LinkStream{Name: "a"}, ""),
		send(admin.PutStreamRoute.At("users"), admin.LinkStream{Name: "b"}, ""),
		send(admin.PutStreamRoute.At("users"), admin.LinkStream{Name: "a", RetainSeconds: 60}, ""),
		send(admin.PutStreamRoute.At("absent"), admin.LinkStream{Name: "a"}, ""),
		ask(admin.StreamsRoute, "table name retain_seconds"),

		ask(admin.JobsView, jobs),
		ask(admin.JobView.At("b1"), jobs),
		ask(admin.JobView.At("absent"), jobs),
		send(admin.CreateJobView, admin.NewJob{ID: "c1", Kind: "compact", Spec: json.RawMessage(`{"table":"users"}`)}, "id kind phase"),
		ask(admin.JobView.At("c1"), jobs).differing("the fake runs no jobs: a test lists their states in JobList"),
		send(admin.CreateJobView, admin.NewJob{Kind: "unknown"}, "kind").differing("the fake validates no jobs"),
		send(admin.PlanRestoreRoute, admin.RestoreSpec(struct{}{}), "").differing("the fake lacks the route, like an earlier release"),
		ask(admin.SchedulesView, "name kind cron spec all schedule keep_last"),

		policy, grant("read"), grant("read"), grant("unknown"), grant("unknown").inDryRun(), policy,
		ask(admin.IdentityRoute, "node_ca server_name"),
		ask(admin.WhoAmIRoute, "principal via mode role"),

		send(admin.DrainRoute.At(3), admin.Drain{Draining: true}, "").inDryRun(), nodes,
		send(admin.DrainRoute.At(3), admin.Drain{Draining: true}, ""), nodes,
		send(admin.DrainRoute.At(3), admin.Drain{}, ""), nodes,
		send(admin.DrainRoute.At(9), admin.Drain{Draining: true}, ""),
		send(admin.DrainRoute.At("x"), admin.Drain{Draining: true}, ""),
		ask(admin.AddMemberRoute.At(2), ""),
		ask(admin.AddMemberRoute.At("x"), ""),
		ask(admin.AddMemberRoute.At(9).With("dry_run", true), "").differing("the fake assumes that a new member is running"),
		ask(admin.RemoveMemberRoute.At(9), ""),
		ask(admin.RemoveMemberRoute.At("x"), ""),
		ask(admin.RemoveMemberRoute.At(3).With("dry_run", true), ""), cluster,
		ask(admin.RemoveMemberRoute.At(3), ""), cluster,
	}
}

func usersEnvs() map[string]string { return NewFake().TableList[0].Envs }

// startLikeFake starts a cluster with the nodes and the table of NewFake.
func startLikeFake(t *testing.T) *admin.HTTP {
	cluster := &admin.HTTP{Timeout: testenv.Patience}
	for _, cfg := range inprocess.Configure(t, "test", "127.0.0.1", "127.0.0.1", "127.0.0.1") {
		cfg.Node.Labels = []string{fmt.Sprintf("rack=r%d", cfg.Node.ID)}
		inprocess.Start(t, cfg)
		cluster.Members = append(cluster.Members, cfg.Listen.Meta)
	}
	testenv.Eventually(t, "create users", func(ctx context.Context) error { // once all nodes have registered
		return admin.CreateTableRoute.Do(ctx, cluster, admin.Create{Name: "users", Partitions: 4, Envs: usersEnvs(), IfNotExists: true})
	})
	return cluster
}

// settle waits until the real cluster has finished the changes that the fake makes at once.
func settle(t *testing.T, cluster *admin.HTTP) {
	testenv.Eventually(t, "settle", func(ctx context.Context) error {
		info, infoErr := admin.ClusterView.Call(ctx, cluster, nil)
		tables, tablesErr := admin.TablesRoute.Call(ctx, cluster, nil)
		down, downErr := admin.PartitionsView.With("down", true).Call(ctx, cluster, nil)
		leaving := slices.ContainsFunc(info.Metas, func(m admin.Meta) bool { return slices.Contains(info.RemovedMetas, m.Node) })
		creating := slices.ContainsFunc(tables.Tables, func(t admin.Table) bool { return t.Status == "creating" })
		if leaving || creating || len(down.Partitions) > 0 {
			return fmt.Errorf("members %+v, tables %+v, partitions down %+v", info.Metas, tables.Tables, down.Partitions)
		}
		return errors.Join(infoErr, tablesErr, downErr)
	})
}

// addFixtures gives both sides the state that tests put into the fake's fields.
func addFixtures(t *testing.T, fake *Fake, cluster *admin.HTTP) {
	ctx := t.Context()
	fake.ClusterInfo.ClusterVersion = metaapi.NewestVersion

	fake.TableList = append(fake.TableList, admin.Table{ID: 3, Name: "old", Status: "dropped", Partitions: 2})
	testenv.Must(t, admin.CreateTableRoute.Do(ctx, cluster, admin.Create{Name: "old", Partitions: 2}))
	settle(t, cluster)
	testenv.Must(t, admin.DropTableRoute.At("old").Do(ctx, cluster, nil))

	feed := admin.FeedPart{Name: "changes", Table: "users", Stream: admin.LinkStream{Name: "feed/changes"}}
	fake.FeedList = []admin.Feed{{FeedPart: feed}}
	testenv.Must(t, admin.PutLinksRoute.Do(ctx, cluster, admin.LinkSet{Feeds: []admin.FeedPart{feed}}))

	spec := fmt.Appendf(nil, `{"to":"file://%s","all":true,"schedule":"nightly","keep_last":7}`, t.TempDir())
	nightly := admin.NewSchedule{Kind: "backup", Cron: "0 2 * * *", Spec: spec}
	testenv.Must(t, admin.PutScheduleRoute.At("nightly").With("paused", "for the test").Do(ctx, cluster, nightly))

	fake.JobList = fake.JobList[:1]
	spec = fmt.Appendf(nil, `{"to":"file://%s","all":true}`, t.TempDir())
	testenv.Must(t, admin.CreateJobView.Do(ctx, cluster, admin.NewJob{ID: "b1", Kind: "backup", Spec: spec}))
	testenv.Eventually(t, "the backup", func(ctx context.Context) error { // it would block a split
		j, err := admin.JobView.At("b1").Call(ctx, cluster, nil)
		if err == nil && j.Phase != "done" {
			err = fmt.Errorf("%s: %s", j.Phase, j.Why)
		}
		return err
	})
}

// step is one request.
type step struct {
	route   *routes.Declaration
	call    func(context.Context, routes.Sender) (any, error)
	keys    []string // of the JSON values to compare, and of the objects that contain them
	dryRun  bool
	differs string // why the fake answers differently on purpose
}

func send[Q, R any](route routes.Route[Q, R], body Q, keys string) step {
	call := func(ctx context.Context, to routes.Sender) (any, error) { return route.Call(ctx, to, body) }
	return step{route: route.Declaration, call: call, keys: strings.Fields(keys)}
}

// ask is send for a route without a body.
func ask[R any](route routes.Route[none, R], keys string) step { return send(route, nil, keys) }

func (s step) inDryRun() step {
	s.dryRun = true
	return s
}

func (s step) differing(reason string) step {
	s.differs = reason
	return s
}

// outcome describes the answer to a step. Of a refusal, it has what commands branch on.
func (s step) outcome(t *testing.T, to *admin.HTTP) string {
	var answer any
	call := func(ctx context.Context) (err error) {
		answer, err = s.call(ctx, to)
		return err
	}
	var err error
	if s.dryRun {
		err = to.DryRun(t.Context(), call)
	} else {
		err = call(t.Context())
	}
	if refused, ok := errors.AsType[*admin.RefusedError](err); ok {
		return fmt.Sprintf("refused: %d %s %s", refused.Status, refused.Code, refused.ErrorCode())
	} else if err != nil {
		return "error: " + err.Error()
	}
	var tree any
	testenv.Must(t, copyAsJSON(answer, &tree))
	return "ok: " + strings.Join(s.values("", tree), " ")
}

// values lists the compared values in decoded JSON, which is the value of a key.
func (s step) values(key string, tree any) (all []string) {
	switch tree := tree.(type) {
	case nil:
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(tree)) {
			if _, isList := tree[key].([]any); isList || slices.Contains(s.keys, key) {
				all = append(all, s.values(key, tree[key])...)
			}
		}
	case []any:
		for _, element := range tree {
			all = append(all, s.values(key, element)...)
		}
	default:
		if slices.Contains(s.keys, key) {
			all = append(all, fmt.Sprintf("%s=%v", key, tree))
		}
	}
	return all
}
