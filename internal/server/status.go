package server

import (
	"net/http"
	"slices"

	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/serving"
)

// withStatus adds the page that health checks probe to the HTTP side of a listener.
func (s *Server) withStatus(next http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", next)
	mux.HandleFunc("GET "+admin.StatusPath, func(w http.ResponseWriter, _ *http.Request) { serving.JSON(w, http.StatusOK, s.status()) })
	mux.HandleFunc("GET "+admin.HotspotsPath, s.serveHotspots)
	mux.HandleFunc("GET "+admin.KnownNodesPath, s.serveKnownNodes)
	mux.Handle("GET "+admin.RecentLogPath, &s.recentLog)
	mux.HandleFunc("POST "+admin.CheckLinksPath, s.serveLinkCheck)
	return mux
}

// status is the state of this node right now; the control plane's picture of it is seconds old.
func (s *Server) status() admin.NodeStatus {
	cfg := s.live.get()
	status := admin.NodeStatus{
		Cluster: cfg.Cluster.Name, Node: cfg.Node.ID, ElectionMillis: cfg.Raft.Tick.Milliseconds() * int64(cfg.Raft.ElectionTicks),
		Security: s.security.status(), BackupKeys: s.security.backupKeys(), Usage: processUsage(cfg.Node.ID, s.started),
		Warnings: slices.Concat(s.logWarnings(), s.files.warnings()), FullListeners: s.listeners.full(), Settings: s.security.nodeSettings(),
		Unreached: s.reach.prober.Unreached(), DiskFull: s.host.DiskFull() || s.reach.diskFull.Load(),
	}
	ready := s.startedUp
	if n := s.data.Load(); n != nil {
		ready = n.Ready
	}
	if err := ready(); err != nil {
		status.NotReady = err.Error()
	}
	for _, m := range cfg.Meta.Members {
		status.MetaMembers = append(status.MetaMembers, m.ID)
	}
	slices.Sort(status.MetaMembers)
	s.host.Each(func(g *replica.Group) { status.Groups = append(status.Groups, groupStatus(g.Status())) })
	return status
}

func groupStatus(st replica.Status) admin.GroupStatus {
	out := admin.GroupStatus{
		GroupID: admin.GroupID{Table: st.ID.Partition.Table, Index: st.ID.Partition.Index},
		Serving: st.Serving, HasLeader: st.Leader != 0 && st.Quarantined == "", ConfIndex: &st.ConfIndex,
	}
	for _, m := range st.Members {
		if !st.Serving || m.Learner {
			continue
		}
		out.Voters = append(out.Voters, uint32(m.Node))
		if slices.Contains(st.Lagging, m.Number) {
			out.Lagging = append(out.Lagging, uint32(m.Node))
		}
	}
	return out
}
