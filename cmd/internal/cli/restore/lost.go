package restore

import (
	"context"
	"errors"
	"slices"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/shared/salvage/refill"
)

// losses are the lost key ranges of a table.
type losses struct {
	list  []refill.Loss
	table archive.Backup // only its id and incarnation
	name  string
	uuid  string // of the cluster
}

// pass writes back the rows of one moment.
type pass struct {
	spec restore.Spec
	lost []admin.LostRanges // nil = any rows
}

// readLosses fails if a table has no lost ranges.
func readLosses(ctx context.Context, c app.Cluster, name string) (*losses, error) {
	table, err := app.FindTable(ctx, c, name)
	if err != nil {
		return nil, err
	}
	info, err := c.Info(ctx)
	if err != nil {
		return nil, err
	}
	all, err := admin.LostRangesRoute.Call(ctx, c, nil)
	list := slices.DeleteFunc(all.Partitions, func(l admin.LostRanges) bool { return l.TableID != table.ID })
	if err == nil && len(list) == 0 {
		err = app.Preconditionf("table %s has no lost key ranges: see pegasus partition ls --lost", name)
	}
	own := archive.Backup{Table: table.ID, Incarnation: archive.LiveIncarnation(info.Created.Unix(), table.Created.Unix())}
	return &losses{list: refill.Losses(ctx, list, c.Readable), table: own, name: name, uuid: info.UUID}, err
}

func rangesOf(list []refill.Loss) (all []admin.LostRanges) {
	for _, l := range list {
		all = append(all, l.LostRanges)
	}
	return slices.CompactFunc(all, func(a, b admin.LostRanges) bool { return a.Index == b.Index })
}

// divide separates the losses that came after a backup of the table from the others.
func divide(list []refill.Loss, t *manifest.Table) (later, earlier []refill.Loss) {
	var backup []refill.Position
	for i := range t.Partitions {
		backup = append(backup, refill.Position{Term: t.Partitions[i].RaftTerm, Epoch: t.Partitions[i].Epoch})
	}
	for _, l := range list {
		if l.Follows(backup) {
			later = append(later, l)
		} else {
			earlier = append(earlier, l)
		}
	}
	return later, earlier
}

// passes gives each loss the last restorable time before it, newest first. A spec that names a moment, or another
// table's backups, is the only pass. left has the losses that no backup precedes.
func (l *losses) passes(ctx context.Context, s *store.Store, spec restore.Spec) (list []pass, left []refill.Loss, _ error) {
	asGiven := []pass{{spec, rangesOf(l.list)}}
	other := s.Root().ClusterUUID != l.uuid || spec.Source != "" && spec.Source != l.name || spec.SourceID != 0 && spec.SourceID != l.table.Table
	if other || spec.Backup != "" || spec.AtMicros != 0 || len(spec.Histories) > 0 {
		return asGiven, nil, nil
	}
	planner, err := archive.NewPlanner(ctx, s)
	if err != nil {
		return nil, nil, err
	}
	left, found := l.list, false
	for b, err := range planner.Before(ctx, archive.Newest) {
		if errors.Is(err, manifest.ErrInvalid) || err == nil && !l.table.SameTable(b) {
			continue
		} else if err != nil {
			return nil, nil, err
		}
		found = true
		m, err := s.Manifest(ctx, b.ID)
		if err != nil {
			return nil, nil, err
		}
		later, earlier := divide(left, m.Table(b.Name))
		if len(later) == 0 {
			continue
		}
		plan, err := planner.Plan(ctx, archive.Query{Table: b.Table, Incarnation: b.Incarnation, At: archive.Newest, Exact: true, Backup: b.ID})
		if err != nil {
			return nil, nil, err
		} else if plan.Base == nil { // it is damaged, or lacks its key
			continue
		}
		p := pass{spec, rangesOf(later)}
		p.spec.Backup = b.ID
		p.spec.Source = b.Name
		p.spec.SourceID = b.Table
		p.spec.Latest = false
		p.spec.Exact = plan.Until > b.At()
		if p.spec.Exact {
			p.spec.AtMicros = uint64(plan.Until)
		}
		list, left = append(list, p), earlier
		if len(left) == 0 {
			break
		}
	}
	if !found {
		return asGiven, nil, nil
	}
	return list, left, nil
}

// unfilled returns the losses that a backup of the table itself is known to lack the rows of, because it is later.
func (l *losses) unfilled(s *store.Store, m *manifest.Manifest, t *manifest.Table) []refill.Loss {
	if s.Root().ClusterUUID != l.uuid || !l.table.SameTable(archive.BackupOf(m, t)) {
		return nil
	}
	_, earlier := divide(l.list, t)
	return slices.DeleteFunc(earlier, func(l refill.Loss) bool { return l.Term == 0 })
}

// lostRows asks before it goes on without a merged replica.
func lostRows(ctx context.Context, a *app.App, c app.Cluster, list []admin.LostRanges, name string, yes bool) (*refill.Filter, error) {
	filter := refill.New(ctx, list, c.Readable)
	if filter.Unread == nil {
		return filter, nil
	}
	a.Warn(filter.Unread.Error())
	return filter, a.Confirm(ctx, yes, "restore without those replicas, which may bring back deleted rows, instead of starting their nodes first", name)
}
