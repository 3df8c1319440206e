package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/config"
	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/cmd/internal/kv/kvtest"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// fake is a cluster in memory. Every change is noted in calls.
type fake struct {
	tables     []admin.Table
	nodes      []admin.Node
	partitions []admin.Partition
	recoveries []admin.Recovery
	rebuild    admin.Rebuild
	info       admin.Info
	links      []admin.Link
	remotes    []admin.Remote
	jobs       []admin.Job
	streams    []admin.Stream
	store      *kvtest.Store
	fail       error
	elections  int  // how many questions for a job find no leader
	leaderless bool // partitions of new tables never serve
	calls      []string
}

// newFake has one table, users, on three nodes; everything is well.
func newFake() *fake {
	created := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	f := &fake{
		tables: []admin.Table{{ID: 2, Name: "users", Status: "available", Partitions: 4, Replicas: 3, Created: created, Envs: map[string]string{"default_ttl": "60"}}},
		info:   admin.Info{Name: "test", ID: 1, UUID: "u-1", Leader: "10.0.0.1:34601"},
		store:  &kvtest.Store{TableName: "users"},
		jobs: []admin.Job{
			{ID: "b1", Kind: "backup", Phase: "running", State: "upload", Why: "3 nodes write", Completed: 1, Total: 4, Unit: "MiB"},
			{ID: "b1", Kind: "backup", Phase: "done", State: "upload", Why: "all is written"},
			{ID: "r1", Kind: "restore", Phase: "failed", State: "check", Why: "a file is missing", CreateUnix: 1},
			{ID: "c1", Kind: "backup", Phase: "cancelled", State: "undo", Why: "cancelled: enough"},
		},
	}
	for id := uint32(1); id <= 3; id++ {
		addr := fmt.Sprintf("10.0.0.%d:34601", id)
		f.info.Metas = append(f.info.Metas, admin.Meta{Node: id, Client: addr, Leader: id == 1, Alive: true})
		f.nodes = append(f.nodes, admin.Node{
			ID: id, Addr: fmt.Sprintf("10.0.0.%d:34801", id), State: "alive", Leaders: 1, Replicas: 4,
			Labels: map[string]string{"rack": fmt.Sprintf("r%d", id)}, DiskBytes: 100 << 30, FreeBytes: 60 << 30,
		})
	}
	for i := int32(0); i < 4; i++ {
		f.partitions = append(f.partitions, admin.Partition{Table: "users", TableID: 2, Index: i, Wanted: 3, Serving: true, SizeBytes: 5 << 20, Replicas: []admin.Replica{
			{Node: 1, Role: "leader", Alive: true}, {Node: 2, Role: "follower", Alive: true}, {Node: 3, Role: "follower", Alive: true},
		}})
	}
	return f
}

func (f *fake) note(format string, args ...any) error {
	f.calls = append(f.calls, fmt.Sprintf(format, args...))
	return f.fail
}

func (f *fake) Tables(_ context.Context, dropped bool) ([]admin.Table, error) {
	var list []admin.Table
	for _, t := range f.tables {
		if dropped || t.Status != "dropped" {
			list = append(list, t)
		}
	}
	return list, f.fail
}

func (f *fake) CreateTable(_ context.Context, spec admin.Create) (admin.Table, error) {
	t := admin.Table{ID: 9, Name: spec.Name, Status: "available", Partitions: spec.Partitions, Replicas: 3, Envs: spec.Envs}
	for i := range spec.Partitions {
		f.partitions = append(f.partitions, admin.Partition{Table: t.Name, TableID: t.ID, Index: int32(i), Serving: !f.leaderless})
	}
	return t, f.note("create %s %d %d %v", spec.Name, spec.Partitions, spec.Replicas, spec.Envs)
}

func (f *fake) DropTable(_ context.Context, name string, hold time.Duration) error {
	return f.note("drop %s %s", name, hold)
}

func (f *fake) RecallTable(_ context.Context, id int32, name string) (admin.Table, error) {
	return admin.Table{ID: id, Name: name}, f.note("recall %d %q", id, name)
}

func (f *fake) RenameTable(_ context.Context, from, to string) error {
	return f.note("rename %s %s", from, to)
}

func (f *fake) SwapTable(_ context.Context, name, by string) error {
	return f.note("swap %s %s", name, by)
}

func (f *fake) SetReplicas(_ context.Context, table string, n int) error {
	return f.note("replicas %s %d", table, n)
}

func (f *fake) SetEnvs(_ context.Context, table string, envs map[string]string) error {
	return f.note("set %s %v", table, envs)
}

func (f *fake) UnsetEnvs(_ context.Context, table string, names []string) error {
	return f.note("unset %s %v", table, names)
}

func (f *fake) Info(context.Context) (admin.Info, error) { return f.info, f.fail }

func (f *fake) Partitions(_ context.Context, table string) ([]admin.Partition, error) {
	list := slices.Clone(f.partitions)
	for i := range list {
		list[i].Replicas = slices.Clone(list[i].Replicas)
	}
	return slices.DeleteFunc(list, func(p admin.Partition) bool { return table != "" && p.Table != table }), f.fail
}

func (f *fake) Nodes(context.Context) ([]admin.Node, error) { return f.nodes, f.fail }

func (f *fake) Drain(_ context.Context, node uint32, drain bool) error {
	for i := range f.nodes {
		if f.nodes[i].ID == node && drain {
			f.nodes[i].Draining, f.nodes[i].Replicas, f.nodes[i].Leaders = true, 0, 0
		}
	}
	return f.note("drain %d %t", node, drain)
}

func (f *fake) Remove(_ context.Context, node uint32, force bool) error {
	return f.note("remove %d %t", node, force)
}

func (f *fake) Probe(context.Context, string) (admin.NodeStatus, error) {
	return admin.NodeStatus{}, f.fail
}

func (f *fake) AddMember(_ context.Context, node uint32, dryRun bool) error {
	if dryRun {
		return f.fail
	}
	f.info.Metas = append(f.info.Metas, admin.Meta{Node: node, Role: "voter", Alive: true})
	return f.note("add member %d", node)
}

func (f *fake) RemoveMember(_ context.Context, node uint32, dryRun bool) error {
	if dryRun {
		return f.fail
	}
	f.info.Metas = slices.DeleteFunc(f.info.Metas, func(m admin.Meta) bool { return m.Node == node })
	return f.note("remove member %d", node)
}

func (f *fake) Recoveries(_ context.Context, table string) ([]admin.Recovery, error) {
	return slices.DeleteFunc(slices.Clone(f.recoveries), func(r admin.Recovery) bool { return table != "" && r.Table != table }), f.fail
}

func (f *fake) Recover(_ context.Context, list []admin.Recovery) error {
	var names []string
	for _, r := range list {
		names = append(names, fmt.Sprintf("%s/%d", r.Partition, r.Member))
	}
	return f.note("recover %s", strings.Join(names, " "))
}

func (f *fake) RebuildPlan(context.Context) (admin.Rebuild, error) { return f.rebuild, f.fail }

func (f *fake) RebuildMeta(_ context.Context, plan admin.Rebuild) error {
	return f.note("rebuild %s", plan.Addr)
}

func (f *fake) Links(context.Context) ([]admin.Link, error) { return f.links, f.fail }

func (f *fake) Link(_ context.Context, name string) (admin.Link, error) {
	for _, k := range f.links {
		if k.Name == name {
			return k, f.fail
		}
	}
	return admin.Link{}, &admin.RefusedError{Message: "there is no link " + name, Status: 404}
}

func (f *fake) Remotes(context.Context) ([]admin.Remote, error) { return f.remotes, f.fail }

// ApplyLinks adds what is not there and takes over what differs, without any of the control plane's checks.
func (f *fake) ApplyLinks(_ context.Context, set admin.LinkSet) (changes []admin.LinkChange, err error) {
	for _, r := range set.Remotes {
		if !slices.ContainsFunc(f.remotes, func(o admin.Remote) bool { return o.Name == r.Name }) {
			changes = append(changes, admin.LinkChange{Kind: "remote", Name: r.Name, Action: "add"})
			if !set.DryRun {
				f.remotes = append(f.remotes, r)
			}
		}
	}
	for _, k := range set.Links {
		i := slices.IndexFunc(f.links, func(o admin.Link) bool { return o.Name == k.Name })
		switch {
		case i < 0:
			changes = append(changes, admin.LinkChange{Kind: "link", Name: k.Name, Action: "add"})
			if !set.DryRun {
				f.links = append(f.links, admin.Link{LinkPart: k})
			}
		case !reflect.DeepEqual(f.links[i].LinkPart, k):
			changes = append(changes, admin.LinkChange{Kind: "link", Name: k.Name, Action: "change", What: "settings"})
			if !set.DryRun {
				f.links[i].LinkPart = k
			}
		}
	}
	if set.DryRun || len(changes) == 0 {
		return changes, f.fail
	}
	return changes, f.note("apply %d remotes, %d links", len(set.Remotes), len(set.Links))
}

func (f *fake) PauseLink(_ context.Context, name, by, why string) error {
	if !strings.Contains(by, "@") {
		return errors.New("who is that?")
	}
	return f.note("pause %s: %s", name, why)
}

func (f *fake) ResumeLink(_ context.Context, name string) error { return f.note("resume %s", name) }

func (f *fake) TurnLink(_ context.Context, name string, q admin.TurnQuery) error {
	return f.note("turn link %s to %s", name, q.Turn)
}

func (f *fake) GiveUp(_ context.Context, name string, givenUp bool, _, _ string) error {
	return f.note("give up by link %s: %t", name, givenUp)
}

func (f *fake) Yield(_ context.Context, name string, _ int64, _, _ string) error {
	return f.note("yield link %s", name)
}

func (f *fake) RemoveLink(_ context.Context, name string) error {
	return f.note("remove link %s", name)
}

func (f *fake) ResolveLink(context.Context, string, string, string, string) error {
	return errors.ErrUnsupported
}

func (f *fake) SeedLink(_ context.Context, name, _, why string) error {
	return f.note("seed link %s: %s", name, why)
}

func (f *fake) UnlinkTable(_ context.Context, table string) error { return f.note("unlink %s", table) }

func (f *fake) ForgetRemote(_ context.Context, name string) error { return f.note("forget %s", name) }

func (f *fake) Open(_ context.Context, table string) (kv.Store, error) {
	if table != f.store.TableName {
		return nil, &client.Error{Op: "open_table", Table: table, Partition: -1, Outcome: client.ErrTableNotFound}
	}
	return f.store, f.fail
}

func (f *fake) Close() error { return nil }

// result is what one command line came to.
type result struct {
	code           int
	stdout, stderr string
}

// runWith carries out a command line against f; input is what stdin holds.
func runWith(t *testing.T, f *fake, input, line string) result {
	t.Helper()
	var stdout, stderr bytes.Buffer
	a := newApp(strings.NewReader(input), &stdout, &stderr)
	a.poll = time.Millisecond
	a.connect = func(config.ClientKeys) (cluster, error) {
		if f == nil {
			return nil, errors.New("no member of the control plane answers")
		}
		return f, nil
	}
	args := strings.Fields(line)
	for i := range args {
		args[i] = strings.NewReplacer("␣", " ", "∅", "").Replace(args[i]) // within an argument; an empty one
	}
	code := a.run(context.Background(), args)
	return result{code, stdout.String(), stderr.String()}
}

func (f *fake) Jobs(context.Context) ([]admin.Job, error) { return f.jobs, f.fail }

// Job answers with the first of the jobs of that name that it has, and forgets it unless it is the last one: so a job gets on.
func (f *fake) Job(_ context.Context, id string) (admin.Job, error) {
	if f.elections > 0 {
		f.elections--
		return admin.Job{}, fmt.Errorf("%w: 10.0.0.1:34601: no lease", admin.ErrNoLeader)
	}
	for i, j := range f.jobs {
		if j.ID == id {
			if slices.ContainsFunc(f.jobs[i+1:], func(o admin.Job) bool { return o.ID == id }) {
				f.jobs = slices.Delete(f.jobs, i, i+1)
			}
			return j, f.fail
		}
	}
	return admin.Job{}, &admin.RefusedError{Message: "job " + id + ": no such job", Status: 404}
}

func (f *fake) CreateJob(_ context.Context, id, kind string, spec any) (admin.Job, error) {
	raw, err := json.Marshal(spec)
	if err != nil {
		return admin.Job{}, err
	}
	return admin.Job{ID: cmp.Or(id, kind+"-1"), Kind: kind, Phase: "running", Spec: raw}, f.note("create job %s %s", kind, raw)
}

func (f *fake) Schedules(context.Context) ([]admin.Schedule, error) {
	return []admin.Schedule{{Name: "nightly", Kind: "backup", Cron: "0 2 * * *", Spec: json.RawMessage(`{"to":"file:///b","all":true,"keep_last":7}`)}}, nil
}

func (f *fake) Streams(context.Context) ([]admin.Stream, error) { return f.streams, f.fail }

func (f *fake) PutStream(_ context.Context, table string, s admin.LinkStream) error {
	f.streams = []admin.Stream{{Table: table, LinkStream: s, Out: admin.LinkSide{
		State: admin.LinkRunning, States: map[string]int{admin.LinkRunning: 4}, Partitions: 4, LagMS: 1500, Reached: time.Unix(1, 0),
	}}}
	return f.note("stream %s %s %d %d %s", table, s.Name, s.RetainBytes, s.RetainSeconds, s.Config)
}

func (f *fake) RemoveStream(_ context.Context, table, name string) error {
	return f.note("remove stream %s %s", table, name)
}

func (f *fake) PutSchedule(_ context.Context, name, kind, cron string, spec any) error {
	raw, err := json.Marshal(spec)
	if err != nil {
		return err
	}
	return f.note("schedule %s %s %q %s", name, kind, cron, raw)
}

func (f *fake) PauseSchedule(_ context.Context, name, reason string) error {
	return f.note("pause schedule %s %q", name, reason)
}

func (f *fake) RemoveSchedule(_ context.Context, name string) error {
	return f.note("remove schedule %s", name)
}

func (f *fake) CancelJob(_ context.Context, id, reason string) error {
	return f.note("cancel job %s %q", id, reason)
}
