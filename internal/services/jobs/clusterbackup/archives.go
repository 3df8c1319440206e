package clusterbackup

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

const (
	// startWithin is how long a backup waits for archives. The other tables should not wait longer
	// for one that has no leader.
	startWithin = time.Minute
	startPoll   = 200 * time.Millisecond
)

// Control is the cluster's admin API.
type Control interface {
	Streams(ctx context.Context) ([]admin.Stream, error)
	PutStream(ctx context.Context, table string, s admin.LinkStream) error
}

// Archives implements create.Archives. All fields are required.
type Archives struct {
	Control   func() Control
	Tables    func() []*metaapi.Table
	Owner     func() (manifest.Cluster, error)
	Version   func() metaapi.ClusterVersion
	NoteBased func(ctx context.Context, stream string, bases map[int32]string) error
}

var _ create.Archives = (*Archives)(nil)

// Allowed implements create.Archives. A leader of an earlier release would ignore the setting.
func (a *Archives) Allowed() error {
	if v := a.Version(); v < metaapi.Version3 {
		return fmt.Errorf("a schedule that archives needs cluster version 3, and the cluster has %d: see pegasus cluster upgrade", v.OrFirst())
	}
	return nil
}

// archiveOf returns a table's archive in a folder, or nil.
func archiveOf(t *metaapi.Table, url string) *metaapi.Stream {
	if i := slices.IndexFunc(t.Streams, func(s metaapi.Stream) bool { return s.Name == archive.StreamPrefix+url }); i >= 0 {
		return &t.Streams[i]
	}
	return nil
}

// settled reports whether an archive exists, is cut with all others, and locks for as long as a schedule does.
func settled(s *metaapi.Stream, spec *create.Spec) bool {
	return s != nil && archive.CutsWithCluster(s.CutEveryMS) && archive.LockOf(s.Config) >= spec.Lock
}

// Start implements create.Archives.
func (a *Archives) Start(ctx context.Context, spec *create.Spec, ids []int32) (map[int32]string, error) {
	tables := func() []*metaapi.Table {
		return slices.DeleteFunc(a.Tables(), func(t *metaapi.Table) bool { return !slices.Contains(ids, t.ID) })
	}
	for _, t := range tables() {
		if old := archiveOf(t, spec.To); !settled(old, spec) {
			if err := a.put(ctx, t.Name, old, spec); err != nil && !admin.Refused(err, http.StatusNotFound) { // else it was just dropped
				return nil, fmt.Errorf("table %s: %w", t.Name, err)
			}
		}
	}
	for began := time.Now(); ; {
		wanted := tables()
		tokens, err := a.running(ctx, spec.To, wanted)
		if err != nil || len(tokens) == len(wanted) || time.Since(began) > startWithin {
			return tokens, err
		}
		if err := retry.Sleep(ctx, startPoll); err != nil {
			return nil, err
		}
	}
}

// put starts an archive with the default settings, or makes an old one settled.
func (a *Archives) put(ctx context.Context, table string, old *metaapi.Stream, spec *create.Spec) error {
	owner, err := a.Owner()
	if err != nil {
		return err
	}
	s := admin.LinkStream{
		Name: archive.StreamPrefix + spec.To, RetainBytes: archive.DefaultRetainBytes,
		RetainSeconds: int64(archive.DefaultRetainTime / time.Second), CutEveryMS: archive.DefaultCutEvery.Milliseconds(),
	}
	lock := spec.Lock
	if old != nil {
		s.RetainBytes = old.RetainBytes
		s.RetainSeconds = old.RetainSeconds
		lock = max(lock, archive.LockOf(old.Config))
		if archive.CutsWithCluster(old.CutEveryMS) {
			s.CutEveryMS = old.CutEveryMS
		}
	}
	s.Config, _ = json.Marshal(archive.Config{To: spec.To, Owner: owner, Lock: lock}) // plain fields
	return a.Control().PutStream(ctx, table, s)
}

// running returns the tokens of the tables whose archives have started (W2).
func (a *Archives) running(ctx context.Context, url string, tables []*metaapi.Table) (map[int32]string, error) {
	streams, err := a.Control().Streams(ctx)
	started := map[int32]uint32{}
	for i := range streams {
		if s := &streams[i]; s.Name == archive.StreamPrefix+url && s.Started() {
			started[s.TableID] = s.Out.Generation
		}
	}
	tokens := map[int32]string{}
	for _, t := range tables {
		if s := archiveOf(t, url); s != nil && (s.Based == s.Base(t.Name) || started[t.ID] == s.Generation) {
			tokens[t.ID] = s.Base(t.Name)
		}
	}
	return tokens, err
}

// Based implements create.Archives.
func (a *Archives) Based(ctx context.Context, url string, tokens map[int32]string) error {
	return a.NoteBased(ctx, archive.StreamPrefix+url, tokens)
}
