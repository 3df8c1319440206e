package clitest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

func (f *Fake) answerCluster() {
	show(f, admin.ClusterView, func() admin.Info { return f.ClusterInfo })
	show(f, admin.NodesView, func() admin.NodeList[admin.Node] { return admin.NodeList[admin.Node]{Nodes: f.NodeList} })
	show(f, admin.EventsRoute, func() admin.EventList { return admin.EventList{Events: []admin.Event{}, Stored: true} })
	show(f, admin.RebuildPlanRoute, func() admin.Rebuild { return f.Rebuild })
	show(f, admin.BalancePlanRoute, oneTransfer)
	show(f, admin.BalanceRoute, oneTransfer)
	show(f, admin.SiteSettingsRoute, func() admin.SiteSettings { return admin.SiteSettings{Nodes: []admin.NodeSettings{{Node: 1}}} })
	show(f, admin.UpgradeRoute, f.upgrade)
	Answer(f, admin.ProtectionRoute, f.nextProtection)
	Answer(f, admin.FinalizeRoute, func(_ routes.Request, q admin.Finalize) (none, error) {
		f.ClusterInfo.ClusterVersion = q.Version
		return nil, nil
	})
	Answer(f, admin.DrainRoute, func(r routes.Request, q admin.Drain) (none, error) {
		for i := range f.NodeList {
			if n := &f.NodeList[i]; fmt.Sprint(n.ID) == r.Name {
				n.Draining = q.Draining
				if q.Draining {
					n.Replicas, n.Leaders = 0, 0
				}
			}
		}
		return nil, nil
	})
	Answer(f, admin.AddMemberRoute, func(r routes.Request, _ none) (none, error) {
		node, err := strconv.ParseUint(r.Name, 10, 32)
		if !f.isMember(r.Name) {
			f.ClusterInfo.Metas = append(f.ClusterInfo.Metas, admin.Meta{Node: uint32(node), Role: "voter", Alive: true})
		}
		return nil, err
	})
	Answer(f, admin.RemoveMemberRoute, func(r routes.Request, _ none) (none, error) {
		f.ClusterInfo.Metas = filter(f.ClusterInfo.Metas, func(m admin.Meta) bool { return fmt.Sprint(m.Node) != r.Name })
		return nil, nil
	})
}

func oneTransfer() admin.Balance {
	return admin.Balance{
		Nodes: []admin.NodeBalance{{ID: 1, Load: 900, OfMean: 1.8}, {ID: 2, Load: 100, OfMean: 0.2}},
		Moves: []admin.Move{{Table: "users", Index: 3, What: admin.MoveLeader, From: 1, To: 2, Goal: "load", Reason: "node 1 is busy"}},
	}
}

// upgrade derives the state of an upgrade from ClusterInfo.
func (f *Fake) upgrade() admin.Upgrade {
	u := admin.Upgrade{Version: f.ClusterInfo.ClusterVersion.OrFirst(), Newest: metaapi.NewestVersion, State: admin.UpgradeReady}
	if f.OlderLeader != 0 {
		u.Newest = f.OlderLeader
	}
	if u.Version == u.Newest {
		u.State = admin.UpgradeFinalized
	}
	return u
}

func (f *Fake) nextProtection(routes.Request, none) (p admin.Protection, err error) {
	if len(f.Protections) > 0 {
		p = f.Protections[0]
	}
	if len(f.Protections) > 1 {
		f.Protections = f.Protections[1:]
	}
	return p, f.PlanErr
}

func (f *Fake) answerTables() {
	Answer(f, admin.TablesRoute, func(r routes.Request, _ none) (list admin.TableList, _ error) {
		list.Tables = filter(f.TableList, func(t admin.Table) bool { return r.Query["dropped"] == "true" || t.Status != "dropped" })
		return list, nil
	})
	Answer(f, admin.PartitionsView, func(r routes.Request, _ none) (list admin.PartitionList[admin.Partition], _ error) {
		list.Partitions = filter(f.PartitionList, func(p admin.Partition) bool { return selects(r, p.Table) })
		return list, nil
	})
	Answer(f, admin.RecoveriesRoute, func(r routes.Request, _ none) (list admin.PartitionList[admin.Recovery], _ error) {
		list.Partitions = filter(f.RecoveryList, func(p admin.Recovery) bool { return selects(r, p.Table) })
		return list, nil
	})
	show(f, admin.LostRangesRoute, func() (empty admin.PartitionList[admin.LostRanges]) { return empty })
	Answer(f, admin.CreateTableRoute, f.createTable)
	Answer(f, admin.SplitPlanRoute, f.planSplit)
}

func (f *Fake) createTable(_ routes.Request, spec admin.Create) (*admin.Table, error) {
	if existing, err := f.table(spec.Name); err == nil {
		return &existing, nil
	}
	t := admin.Table{ID: 9, Name: spec.Name, Status: "available", Partitions: spec.Partitions, Replicas: replicasOf(spec), Envs: spec.Envs}
	f.TableList = append(f.TableList, t)
	for i := range int32(spec.Partitions) {
		f.PartitionList = append(f.PartitionList, admin.Partition{Table: t.Name, TableID: t.ID, Index: i, Wanted: t.Replicas, Serving: !f.Leaderless})
	}
	return &t, nil
}

func replicasOf(spec admin.Create) int { return cmp.Or(spec.Replicas, 3) }

func (f *Fake) planSplit(r routes.Request, _ none) (admin.SplitPlan, error) {
	t, err := f.table(r.Name)
	if err != nil {
		return admin.SplitPlan{}, err
	}
	partitions, _ := strconv.Atoi(r.Query["partitions"]) // 0 is refused below
	if partitions%t.Partitions != 0 || !isPowerOfTwo(partitions/t.Partitions) {
		return admin.SplitPlan{}, invalid("table %q cannot get %d partitions", r.Name, partitions)
	}
	return admin.SplitPlan{Table: t.Name, TableID: t.ID, From: t.Partitions, To: partitions}, nil
}

func (f *Fake) answerLinks() {
	show(f, admin.LinksRoute, func() admin.LinkList { return admin.LinkList{Links: f.LinkList, Removed: f.RemovedList} })
	show(f, admin.RemotesRoute, func() admin.RemoteList { return admin.RemoteList{Remotes: f.RemoteList} })
	show(f, admin.FeedsRoute, func() admin.FeedList { return admin.FeedList{Feeds: f.FeedList} })
	show(f, admin.StreamsRoute, func() admin.StreamList { return admin.StreamList{Streams: f.StreamList} })
	Answer(f, admin.LinkRoute, func(r routes.Request, _ none) (admin.Link, error) {
		return find(f.LinkList, "link", r.Name, func(k admin.Link) bool { return k.Name == r.Name })
	})
	Answer(f, admin.FeedRoute, func(r routes.Request, _ none) (admin.Feed, error) {
		return find(f.FeedList, "feed", r.Name, func(feed admin.Feed) bool { return feed.Name == r.Name })
	})
	Answer(f, admin.PutLinksRoute, f.putLinks)
	Answer(f, admin.PutStreamRoute, func(r routes.Request, s admin.LinkStream) (none, error) {
		stream := admin.Stream{Table: r.Name, LinkStream: s, Out: admin.LinkSide{
			State: admin.LinkRunning, States: map[string]int{admin.LinkRunning: 4}, Partitions: 4, LagMS: 1500, Reached: time.Unix(1, 0),
		}}
		if i := slices.IndexFunc(f.StreamList, func(o admin.Stream) bool { return o.Table == r.Name && o.Name == s.Name }); i >= 0 {
			f.StreamList[i] = stream
		} else {
			f.StreamList = append(f.StreamList, stream)
		}
		return nil, nil
	})
}

// putLinks adds what is not there and takes over what differs, without any of the control plane's checks.
func (f *Fake) putLinks(_ routes.Request, set admin.LinkSet) (admin.ChangeList, error) {
	var changes []admin.LinkChange
	if !set.DryRun {
		f.DecidedFor = set.DecidedFor
	}
	for _, r := range set.Remotes {
		i := slices.IndexFunc(f.RemoteList, func(o admin.Remote) bool { return o.Name == r.Name })
		switch {
		case i < 0:
			changes = append(changes, admin.LinkChange{Kind: "remote", Name: r.Name, Action: "add"})
			if !set.DryRun {
				f.RemoteList = append(f.RemoteList, r)
			}
		case !reflect.DeepEqual(f.RemoteList[i], r):
			changes = append(changes, admin.LinkChange{Kind: "remote", Name: r.Name, Action: "change", What: "connection settings"})
			if !set.DryRun {
				f.RemoteList[i] = r
			}
		}
	}
	for _, k := range set.Links {
		i := slices.IndexFunc(f.LinkList, func(o admin.Link) bool { return o.Name == k.Name })
		switch {
		case i < 0:
			changes = append(changes, admin.LinkChange{Kind: "link", Name: k.Name, Action: "add"})
			if !set.DryRun {
				f.LinkList = append(f.LinkList, admin.Link{LinkPart: k})
			}
		case !reflect.DeepEqual(f.LinkList[i].LinkPart, k):
			changes = append(changes, admin.LinkChange{Kind: "link", Name: k.Name, Action: "change", What: "settings"})
			if !set.DryRun {
				f.LinkList[i].LinkPart = k
			}
		}
	}
	return admin.ChangeList{Changes: changes}, nil
}

func (f *Fake) answerJobs() {
	show(f, admin.JobsView, func() admin.JobList[admin.Job] { return admin.JobList[admin.Job]{Jobs: f.JobList} })
	Answer(f, admin.JobView, f.nextJob)
	Answer(f, admin.CreateJobView, func(_ routes.Request, q admin.NewJob) (admin.Job, error) {
		return admin.Job{ID: cmp.Or(q.ID, q.Kind+"-1"), Kind: q.Kind, Phase: "running", Spec: q.Spec}, nil
	})
	Answer(f, admin.PlanRestoreRoute, func(routes.Request, admin.RestoreSpec) (admin.RestoreOutline, error) {
		return nil, cmp.Or[error](f.PlanErr, &admin.RefusedError{Status: http.StatusNotFound}) // like an earlier release
	})
	show(f, admin.SchedulesView, func() admin.ScheduleList[admin.Schedule] {
		return admin.ScheduleList[admin.Schedule]{Schedules: []admin.Schedule{
			{Name: "nightly", Kind: "backup", Cron: "0 2 * * *", Spec: json.RawMessage(`{"to":"file:///b","all":true,"schedule":"nightly","keep_last":7}`)},
		}}
	})
}

// nextJob returns the entries of JobList with an id in turn, so that the job makes progress. The last one repeats.
func (f *Fake) nextJob(r routes.Request, _ none) (admin.Job, error) {
	if f.Elections > 0 {
		f.Elections--
		return admin.Job{}, fmt.Errorf("%w: 10.0.0.1:34601: no lease", admin.ErrNoLeader)
	}
	if f.jobAnswered && f.Outages > 0 {
		f.Outages--
		return admin.Job{}, admin.ErrUnreachable
	}
	f.jobAnswered = true
	for i, j := range f.JobList {
		if j.ID == r.Name {
			if slices.ContainsFunc(f.JobList[i+1:], func(o admin.Job) bool { return o.ID == r.Name }) {
				f.JobList = slices.Delete(f.JobList, i, i+1)
			}
			return j, nil
		}
	}
	return admin.Job{}, notFound("job %s: no such job", r.Name)
}

func (f *Fake) answerSecurity() {
	Answer(f, admin.PolicyRoute, func(routes.Request, none) (access.Policy, error) { return f.Access.Apply(access.Change{}) })
	Answer(f, admin.ChangePolicyRoute, func(_ routes.Request, c access.Change) (_ admin.PolicyRevision, err error) {
		f.Access, err = f.Access.Apply(c)
		return admin.PolicyRevision{Revision: f.Access.Revision}, err
	})
	show(f, admin.IdentityRoute, func() admin.Identity { return f.Identity })
	show(f, admin.WhoAmIRoute, func() admin.Caller {
		mode := "off"
		for _, status := range f.Probes {
			if status.Security != nil {
				mode = status.Security.Mode
			}
		}
		return admin.Caller{Via: "none", Mode: mode, Grants: []access.Grant{}}
	})
}

// selects reports whether a request is for a table, or for all tables.
func selects(r routes.Request, table string) bool {
	return r.Query["table"] == "" || r.Query["table"] == table
}

func filter[T any](list []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return !keep(v) })
}

func find[T any](list []T, kind, name string, matches func(T) bool) (zero T, _ error) {
	if i := slices.IndexFunc(list, matches); i >= 0 {
		return list[i], nil
	}
	return zero, notFound("there is no %s %q", kind, name)
}
