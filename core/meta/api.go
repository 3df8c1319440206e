package meta

import (
	"fmt"
	"math"
	"net/http"
	"strconv"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
)

// Routes adds the control plane's HTTP routes to mux: /meta/..., /envs/list and /api/v1/...
func (s *Service) Routes(mux *http.ServeMux) {
	s.toolRoutes(mux)
	a := api{s, mux}
	get(a, admin.ClusterRoute, func(l *leading, _ *http.Request) (admin.InfoDetail, outcome) { return l.apiCluster(), done })
	get(a, admin.EventsRoute, apiEvents)
	change(a, admin.SetLevelRoute, apiSetLevel)
	serve(a, admin.AddMemberRoute, s.memberAPI(memberAdded, s.opts.Membership.Add))
	serve(a, admin.RemoveMemberRoute, s.memberAPI(memberRemoved, s.opts.Membership.Remove))
	get(a, admin.UpgradeRoute, func(l *leading, _ *http.Request) (admin.Upgrade, outcome) { return l.upgradeStatus(), done })
	change(a, admin.FinalizeRoute, apiFinalize)
	change(a, admin.AcceptOwnClockRoute, apiAcceptClock)
	get(a, admin.BalancePlanRoute, apiBalancePlan)
	change(a, admin.BalanceRoute, apiBalance)
	serve(a, admin.SetKnobRoute, s.apiSetKnob)

	get(a, admin.TablesRoute, func(l *leading, r *http.Request) (admin.TableList, outcome) {
		return admin.TableList{Tables: l.state.apiTables(r.FormValue("dropped") == "true")}, done
	})
	serve(a, admin.CreateTableRoute, s.createTableAPI)
	change(a, admin.RecallTableRoute, apiRecall)
	get(a, admin.TableRoute, apiTableNamed)
	serve(a, admin.DropTableRoute, s.apiDrop)
	change(a, admin.RenameTableRoute, apiRename)
	serve(a, admin.SwapTableRoute, a.swap)
	change(a, admin.SetReplicasRoute, apiSetReplicas)
	serve(a, admin.SplitPlanRoute, s.planSplitAPI)
	change(a, admin.EditEnvsRoute, apiUpdateEnvs)

	get(a, admin.PartitionsRoute, func(l *leading, r *http.Request) (admin.PartitionList[admin.PartitionDetail], outcome) {
		list, out := l.apiPartitions(r.FormValue("table"), r.FormValue("down") == "true")
		return admin.PartitionList[admin.PartitionDetail]{Partitions: list}, out
	})
	serve(a, admin.OperateRoute, s.apiOperate)

	get(a, admin.NodesRoute, func(l *leading, _ *http.Request) (admin.NodeList[admin.NodeDetail], outcome) {
		return admin.NodeList[admin.NodeDetail]{Nodes: l.apiNodes()}, done
	})
	serve(a, admin.DrainRoute, s.apiDrain)
	serve(a, admin.RemoveNodeRoute, s.apiRemoveNode)

	s.linkRoutes(a)
	feedRoutes(a)
	pairRoutes(a)
	s.streamRoutes(a)
	s.scheduleRoutes(a)
	s.accessRoutes(a)

	serve(a, admin.RebuildPlanRoute, func(*http.Request, none) (admin.Rebuild, outcome) { return s.rebuild.planRebuild().out, done })
	serve(a, admin.RebuildRoute, s.rebuild.rebuildAPI)
	get(a, admin.RecoveriesRoute, apiRecoveries)
	get(a, admin.LostRangesRoute, apiLostRanges)
	serve(a, admin.DiscardAsideRoute, s.apiDiscardAside)
	serve(a, admin.RecoverRoute, s.apiRecover)

	get(a, admin.JobsRoute, func(l *leading, _ *http.Request) (admin.JobList[*job.Job], outcome) {
		return admin.JobList[*job.Job]{Jobs: l.s.board.List()}, done
	})
	serve(a, admin.CreateJobRoute, s.jobs.createJobAPI)
	get(a, admin.JobRoute, apiJob)
	serve(a, admin.CancelJobRoute, s.jobs.cancelJobAPI)
}

// HTTP returns a handler that serves only Routes.
func (s *Service) HTTP() http.Handler {
	mux := http.NewServeMux()
	s.Routes(mux)
	return mux
}

// count32 narrows a count without wrapping, so that range checks still reject a huge one.
func count32(n int) int32 { return int32(min(max(n, math.MinInt32), math.MaxInt32)) }

func apiSetLevel(tx *tx, _ *http.Request, q admin.SetLevel) (none, outcome) {
	level, err := ParseLevel(q.Level)
	if err != nil {
		return nil, badRequest(err)
	}
	_, out := tx.setLevel(level)
	return nil, out
}

func (s *Service) apiSetKnob(r *http.Request, q admin.SetKnob) (none, outcome) {
	k := findKnob(r.PathValue("name"))
	if k == nil {
		return nil, failed(wire.ErrInvalidParameters, "there is no knob %q: %s lists them", r.PathValue("name"), admin.ClusterRoute.Pattern)
	}
	return transact(s, r, func(tx *tx) (none, outcome) {
		if err := tx.setKnob(k, q.Value); err != nil {
			return nil, badRequest(err)
		}
		return nil, done
	})
}

func apiTableNamed(l *leading, r *http.Request) (admin.Table, outcome) {
	t, out := l.state.tableNamed(r.PathValue("table"))
	if !out.ok() {
		return admin.Table{}, out
	}
	return newAPITable(t), done
}

func (s *Service) createTableAPI(r *http.Request, q admin.Create) (*admin.Table, outcome) {
	req := &wire.CreateAppRequest{AppName: q.Name, Options: wire.CreateAppOptions{
		PartitionCount: count32(q.Partitions), ReplicaCount: count32(q.Replicas), SuccessIfExist: q.IfNotExists, AppType: appType, IsStateful: true, Envs: q.Envs,
	}}
	answers := make(chan outcome, 1)
	s.callerOf(r).create(req, func(_ int32, out outcome) { answers <- out })
	out, err := wait(r.Context(), answers)
	if err != nil {
		out = failed(wire.ErrTimeout, "%v", err)
	}
	if !out.ok() || routes.IsDryRun(r) {
		return nil, out
	}
	var table admin.Table
	out = s.view(func(l *leading) (out outcome) {
		r.SetPathValue("table", q.Name)
		table, out = apiTableNamed(l, r)
		return out
	})
	return &table, out
}

func apiRecall(tx *tx, _ *http.Request, q admin.Recall) (admin.Table, outcome) {
	t, out := tx.recallTable(q.ID, q.Name)
	if !out.ok() {
		return admin.Table{}, out
	}
	return newAPITable(t), done
}

func (s *Service) apiDrop(r *http.Request, _ none) (none, outcome) {
	var o wire.DropAppOptions
	if text := r.FormValue("hold_seconds"); text != "" {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil || n < 1 {
			return nil, failed(wire.ErrInvalidParameters, "hold_seconds %q: want a positive whole number", text)
		}
		o.ReserveSeconds = n
	}
	name := r.PathValue("table")
	requested := s.links.PollOnce(r.Context(), peersOfTable(s, name))
	return transact(s, r, func(tx *tx) (none, outcome) { return nil, tx.dropTable(name, o, requested) })
}

func apiRename(tx *tx, r *http.Request, q admin.Rename) (none, outcome) {
	return nil, tx.renameTable(r.PathValue("table"), q.Name)
}

func (a api) swap(r *http.Request, q admin.Swap) (none, outcome) {
	s, name := a.service, r.PathValue("table")
	requested := s.links.PollOnce(r.Context(), peersOfTable(s, name))
	return transact(s, r, func(tx *tx) (none, outcome) { return nil, tx.swapTables(name, q.By, requested) })
}

func apiSetReplicas(tx *tx, r *http.Request, q admin.SetReplicas) (none, outcome) {
	_, out := tx.setReplicas(r.PathValue("table"), count32(q.Replicas))
	return nil, out
}

func apiUpdateEnvs(tx *tx, r *http.Request, q admin.EditEnvs) (none, outcome) {
	return nil, tx.editEnvs(r.PathValue("table"), q.Set, q.Unset)
}

// apiOperate requests a leader transfer, or the addition, removal or move of a replica.
func (s *Service) apiOperate(r *http.Request, q admin.Operate) (none, outcome) {
	id, err := keys.ParsePartitionID(r.PathValue("partition"))
	if err != nil {
		return nil, badRequest(err)
	}
	return transact(s, r, func(tx *tx) (none, outcome) {
		return nil, tx.grant(wish{partition: id, lead: keys.NodeID(q.Lead), come: keys.NodeID(q.Add), goes: keys.NodeID(q.Remove)})
	})
}

func pathNode(r *http.Request) (keys.NodeID, error) {
	id, err := strconv.ParseUint(r.PathValue("node"), 10, 32)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("node id %q: want a positive whole number", r.PathValue("node"))
	}
	return keys.NodeID(id), nil
}

func (s *Service) apiDrain(r *http.Request, q admin.Drain) (none, outcome) {
	id, err := pathNode(r)
	if err != nil {
		return nil, badRequest(err)
	}
	return transact(s, r, func(tx *tx) (none, outcome) { return nil, tx.drainNode(id, q.Draining) })
}

func (s *Service) apiRemoveNode(r *http.Request, _ none) (none, outcome) {
	id, err := pathNode(r)
	if err != nil {
		return nil, badRequest(err)
	}
	force := r.FormValue("force") == "true"
	return transact(s, r, func(tx *tx) (none, outcome) { return nil, tx.removeNode(id, force) })
}

func apiJob(l *leading, r *http.Request) (*job.Job, outcome) {
	j, err := l.s.board.Get(r.PathValue("job"))
	if err != nil {
		return nil, failed(wire.ErrObjectNotFound, "%v", err)
	}
	return j, done
}

// Jobs returns the board on which features create and query jobs. It is empty while this member
// does not lead.
func (s *Service) Jobs() *job.Board { return s.board }
