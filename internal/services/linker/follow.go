package linker

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/duplication/position"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// follow repeats the source's bulk loads in this cluster. Each load has one job, which is created
// by the first partition whose stream announces it.
func (l *Linker) follow(link applier.Job) func(context.Context, *stream.Load) (bool, error) {
	return func(ctx context.Context, from *stream.Load) (ended bool, err error) {
		if len(link.Config.HashKeyPrefixes) > 0 {
			return false, fmt.Errorf("%w: the link duplicates only some rows", applier.ErrNoLoad)
		}
		if link.Config.Mode == links.Consistent {
			return false, fmt.Errorf("%w: the link has mode: consistent, and a bulk load cannot be ingested at a consistent point", applier.ErrNoLoad)
		}
		followed := &intake.Followed{Link: link.Link, Load: from.ID, Timetag: from.Timetag, Content: from.Sum}
		control := l.opts.Control(followTimeout) // with the credentials of the current security.mode
		j, err := followingJob(ctx, control, followed.JobID(link.Table), intake.Spec{From: from.From, Table: link.TableName, Follow: followed})
		if err == nil && j.Ended() && j.Phase != string(job.Done) {
			return false, fmt.Errorf("%w: job %s: %s", applier.ErrNoLoad, j.ID, j.Why)
		}
		return err == nil && j.Ended(), err
	}
}

// followingJob returns the job of a followed load, which it creates if there is none. The job may have been
// created under an earlier name of the table: a pair renames tables that have links.
func followingJob(ctx context.Context, control *admin.HTTP, id string, spec intake.Spec) (admin.Job, error) {
	j, err := control.CreateJob(ctx, id, intake.FollowKind, spec)
	refused, is := errors.AsType[*admin.RefusedError](err)
	if !is || refused.Code != string(wire.ErrInvalidParameters) {
		return j, err
	}
	var earlier intake.Spec
	switch j, err = control.Job(ctx, id); {
	case err != nil && !admin.Refused(err, http.StatusNotFound):
		return j, err
	case json.Unmarshal(j.Spec, &earlier) == nil && earlier.Follow != nil && *earlier.Follow == *spec.Follow:
		return j, nil
	}
	return j, fmt.Errorf("%w: %w", applier.ErrNoLoad, refused)
}

// followTimeout bounds a request to the control plane.
const followTimeout = 5 * time.Second

// loading holds back an applier's report while a bulk load of its source is being ingested here:
// until then, the table is complete only up to the load's timestamp.
func (l *Linker) loading(r *metaapi.LinkReport) {
	t := l.table(r.Partition.Table)
	if t == nil || r.State != metaapi.LinkRunning {
		return
	}
	g := l.opts.Host.Group(keys.PartitionID{Table: t.ID, Index: position.Shape{Sources: r.Partitions, Targets: t.PartitionCount}.Runner(r.Partition.Index)})
	if g == nil {
		return
	}
	s, active := g.ActiveLoad()
	if !active || !s.ByReference || !slices.ContainsFunc(t.Inbound, func(in metaapi.Inbound) bool { return in.Link == r.Name && in.Cluster == s.Timetag.Cluster() }) {
		return
	}
	before := s.Timetag.Timestamp() - 1
	r.State = string(applier.Loading)
	r.Why = fmt.Sprintf("the bulk load from %s is being ingested here too, while later writes keep arriving: see pegasus job ls", s.From)
	r.ReachedMicros = min(r.ReachedMicros, uint64(before))
	r.LagMS = max(r.LagMS, time.Since(before.Time()).Milliseconds())
}

// RemoteLoad is intake.MakerOptions.Far. It reads the rows of a bulk load from the nodes of the
// cluster that ingested it, as a sync does.
func (l *Linker) RemoteLoad(ctx context.Context, f *intake.Followed, want intake.Want) ([]iter.Seq2[intake.Row, error], error) {
	lost := func(in metaapi.Inbound) bool { return in.Link == f.Link && in.Follows != 0 }
	if t := l.table(want.Table); t != nil && slices.ContainsFunc(t.Inbound, lost) { // the new writer waits for the end of the load
		return nil, fmt.Errorf("%w: another cluster has taken over from the source of link %s", load.ErrRefused, f.Link)
	}
	c, err := l.inbound(want.Table, f.Link)
	if err != nil {
		return nil, err
	}
	far, table, err := l.seeds.Source(ctx, c)
	if err != nil {
		return nil, err
	}
	if table.ID != c.SourceTableID || !stream.SplitsTo(c.SourcePartitions, table.Partitions) {
		return nil, fmt.Errorf("%w: table %s of cluster %s was recreated", load.ErrRefused, c.SourceTable, c.Source.Name)
	}
	var parts []iter.Seq2[intake.Row, error]
	for _, p := range (position.Shape{Sources: table.Partitions, Targets: want.Count}).Held(want.Index) {
		parts = append(parts, farRows(ctx, far, f, export.RowsQuery{
			Partition: export.Partition{Table: table.ID, Partition: p, Count: table.Partitions},
			Filter:    export.Filter{From: behind(want.Behind), Of: want.Count, Is: want.Index, Timetag: f.Timetag},
		}))
	}
	return parts, nil
}

// inbound returns the configuration of a table's inbound link.
func (l *Linker) inbound(table int32, link string) (*links.InboundConfig, error) {
	t := l.table(table)
	if t == nil {
		return nil, fmt.Errorf("table %d is unknown to this node", table)
	}
	i := slices.IndexFunc(t.Inbound, func(in metaapi.Inbound) bool { return in.Link == link })
	if i < 0 {
		return nil, fmt.Errorf("%w: the table no longer has link %s", load.ErrRefused, link)
	}
	return links.ParseInboundConfig(t.Inbound[i].Config)
}

// behind returns the smallest key above key, or nil for nil.
func behind(key []byte) []byte {
	if key == nil {
		return nil
	}
	return append(bytes.Clone(key), 0)
}

// farPage is roughly the bytes read from a partition per request. Its node serves few readers at a
// time, so a request must not stay open while the rows of another partition are consumed.
const farPage = 1 << 20

// farRows yields a load's rows in one partition of the source.
func farRows(ctx context.Context, far *direct.Cluster, f *intake.Followed, q export.RowsQuery) iter.Seq2[intake.Row, error] {
	return func(yield func(intake.Row, error) bool) {
		for {
			rows, next, err := readFarPage(ctx, far, f, q)
			if err != nil {
				yield(intake.Row{}, err)
				return
			}
			for i := range rows {
				if !yield(intake.Row{Key: rows[i].Key, Value: rows[i].Value}, nil) {
					return
				}
			}
			if next == nil {
				return
			}
			q.From = next
		}
	}
}

// readFarPage returns rows and the key of the next page, or nil after the last. It waits until the
// partition has ingested the load, which another partition may have announced first.
func readFarPage(ctx context.Context, far *direct.Cluster, f *intake.Followed, q export.RowsQuery) (page []export.Row, next []byte, err error) {
	rows, err := far.Rows(ctx, q)
	for ; err == nil && rows.Header().Closed < f.Timetag.Timestamp(); rows, err = far.Rows(ctx, q) {
		rows.Close()
		if retry.Sleep(ctx, farLook) != nil {
			return nil, nil, context.Cause(ctx)
		}
	}
	if err != nil {
		return nil, nil, err
	}
	defer rows.Close()
	for size := 0; size < farPage; {
		frame, err := rows.Next()
		if errors.Is(err, io.EOF) {
			return page, nil, nil
		}
		if err != nil {
			return nil, nil, err
		}
		for i := range frame.Rows {
			size += len(frame.Rows[i].Key) + len(frame.Rows[i].Data)
		}
		page, next = append(page, frame.Rows...), frame.Covered
		if next == nil {
			break
		}
	}
	return page, next, nil
}

// farLook is the interval of that wait.
const farLook = 200 * time.Millisecond
