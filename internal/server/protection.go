package server

import (
	"net/http"
	"time"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/core/node/env"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/services/protection"
)

const (
	// ownTimeout bounds a question to this cluster's control plane on behalf of a caller.
	ownTimeout = 3 * time.Second
	// linkedTimeout bounds a question to a linked cluster on behalf of a caller.
	linkedTimeout = 2 * time.Second
)

func (s *Server) openProtection() {
	folders := folderUses{s.plane}
	s.protection = protection.New(protection.Options{
		Control: func() protection.Control { return s.control(ownTimeout) },
		Dial:    s.dialLinked, Open: s.remote.openExisting, BackupFolders: s.meta.BackupFolders, Verified: s.meta.LastProven,
		VerifiedOthers: s.meta.LastProvenOthers, Remembered: folders.remembered,
		Scheduled: folders.scheduled, Known: func() restore.Known { return histories{s.plane}.reported(s.meta.BackupKeys()) }, Key: s.security.backupKey,
		S3Endpoint: s.remote.storage.S3Endpoint, ClusterCuts: s.tableLists.Trouble, Notes: s.meta,
		Survival: func() map[int32]spread.Survival {
			all := map[int32]spread.Survival{}
			for _, t := range s.meta.Stats().Tables {
				all[t.ID] = t.Survival
			}
			return all
		},
	})
}

// hasObjectives reports whether this member leads, and a table has a recovery point objective.
func (s *Server) hasObjectives() bool {
	return len(s.meta.TablesWithEnv(env.RecoveryPointObjective)) > 0
}

// protectionRoutes adds the routes that say what a loss of the site would cost.
func (s *Server) protectionRoutes(mux *http.ServeMux) {
	serveOnLeader(mux, s.meta, admin.ProtectionRoute, func(r *http.Request, _ routes.None) (admin.Protection, error) {
		if r.URL.Query().Get("fresh") == "true" {
			return s.protection.FreshProtection(r.Context())
		}
		return s.protection.Protection(r.Context())
	})
	serveOnLeader(mux, s.meta, routes.As[restore.Spec, *restore.Outline](admin.PlanRestoreRoute), s.restores.plan)
	serveOnLeader(mux, s.meta, admin.TimelineRoute, func(r *http.Request, _ routes.None) (admin.Timeline, error) {
		return s.protection.Timeline(r.Context(), r.PathValue("table"))
	})
	serveOnLeader(mux, s.meta, admin.TimelineByQueryRoute, func(r *http.Request, _ routes.None) (admin.Timeline, error) {
		return s.protection.Timeline(r.Context(), r.FormValue("table"))
	})
}

func (s *Server) dialLinked(remote admin.Remote) (protection.Peer, error) {
	reach, err := direct.Reach(remote, direct.Access{Node: &s.security.node})
	if err != nil {
		return nil, err
	}
	return reach.Control(linkedTimeout), nil
}
