package server

import (
	"encoding/json"
	"net/http"
	"slices"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// maxSpecBytes bounds the body of a request for a plan.
const maxSpecBytes = 1 << 20

// planRestore answers with the plan that a restore job would follow now.
func (s *Server) planRestore(r *http.Request) (any, error) {
	var spec restore.Spec
	body := json.NewDecoder(http.MaxBytesReader(nil, r.Body, maxSpecBytes))
	body.DisallowUnknownFields()
	err := body.Decode(&spec)
	if err == nil {
		err = spec.Check()
	}
	if err != nil {
		return nil, &admin.RefusedError{Status: http.StatusBadRequest, Code: string(wire.ErrInvalidParameters), Message: err.Error()}
	}
	known, err := s.known()
	if err != nil {
		return nil, err
	}
	files, err := s.openExisting(r.Context(), spec.From)
	if err != nil {
		return restore.Refused(err), nil
	}
	defer files.Close() // nothing is written
	folder, err := store.Open(r.Context(), files)
	if err != nil {
		return restore.Refused(err), nil
	}
	return spec.Outline(r.Context(), folder.WithKey(s.backupKey), known), nil
}

// known is restore.Worker.Known.
func (s *Server) known() (restore.Known, error) {
	inv, err := s.meta.Inventory(nil)
	if err != nil {
		return restore.Known{}, err
	}
	known := restore.Known{ClusterUUID: inv.Cluster.UUID, Tables: map[string]int32{}, Live: s.liveHistory, HasKey: s.nodesHaveKey()}
	for i := range inv.Tables {
		known.Tables[inv.Tables[i].Name] = inv.Tables[i].ID
	}
	return known, nil
}

// liveHistory returns the timelines that the archived partitions of a table report.
func (s *Server) liveHistory(table int32) archive.Live {
	live := archive.Live{}
	for partition, text := range s.meta.Timelines(table) {
		var timelines stream.Timelines
		if timelines.UnmarshalText([]byte(text)) == nil {
			live[partition] = timelines
		}
	}
	return live
}

// nodesHaveKey returns a test of whether all live data nodes have a key: any of them may be the one
// that restores a partition.
func (s *Server) nodesHaveKey() func(id string) bool {
	rings := s.meta.BackupKeys()
	return func(id string) bool {
		return !slices.ContainsFunc(rings, func(ring []string) bool { return !slices.Contains(ring, id) })
	}
}
