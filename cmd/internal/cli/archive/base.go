package archive

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/protection/recoverable"
)

// Whether an archive's folder has a base: a backup that its current log can be replayed on.
const (
	basePresent = "present"
	baseMissing = "missing"
	baseUnknown = "unknown"
)

const (
	baseTimeout = 10 * time.Second // for each archive that this machine checks
	basesAtOnce = 8
)

// archiveStatus is an archive, and for a running one what its folder can restore.
type archiveStatus struct {
	admin.Stream
	Base        string             `json:"base_backup,omitempty"`
	BaseError   string             `json:"base_backup_error,omitempty"` // why it is unknown, or the damage or key that makes it missing
	Recoverable *admin.Recoverable `json:"recoverable,omitempty"`
}

// unhealthy is false for a folder that only this machine has failed to read.
func (s archiveStatus) unhealthy() bool {
	return s.Recoverable != nil && s.Recoverable.State != admin.RecoverableOK ||
		s.Out.State != admin.LinkRunning && s.Out.State != admin.StreamNoTable
}

func (s *archiveStatus) set(r admin.Recoverable) {
	s.Recoverable = &r
	switch r.State {
	case admin.RecoverableOK, admin.RecoverableClockAhead, admin.RecoverableExpiring, admin.RecoverableIncomplete:
		s.Base = basePresent
	case admin.RecoverableNeedsBackup:
		s.Base = baseMissing
	case admin.RecoverableUnknown:
		s.Base, s.BaseError = baseUnknown, r.Why
	default:
		s.Base, s.BaseError = baseMissing, r.Why
	}
}

// checkBases finds out what each running archive can restore. The control plane answers, because it
// has the nodes' keys and the live history, and follows the log incrementally. With one of an earlier
// release, this machine reads the folder.
func checkBases(ctx context.Context, a *app.App, c app.Cluster, streams []admin.Stream) archiveList {
	list := make(archiveList, len(streams))
	running := func(s admin.Stream) bool { return s.Live() && s.Out.State == admin.LinkRunning }
	var p admin.Protection
	var err error
	if slices.ContainsFunc(streams, running) {
		p, err = a.AwaitProtection(ctx, c, func(url string) bool {
			return slices.ContainsFunc(streams, func(s admin.Stream) bool { return running(s) && app.ArchiveFolder(&s) == url })
		})
	}
	var g errgroup.Group
	g.SetLimit(basesAtOnce)
	for i, s := range streams {
		list[i].Stream = s
		if !running(s) {
			continue
		}
		if r := p.RecoverableOf(s.TableID, app.ArchiveFolder(&s)); r != nil {
			list[i].set(*r)
			continue
		} else if err != nil && !admin.Refused(err, http.StatusNotFound) {
			list[i].set(admin.Recoverable{Folder: app.ArchiveFolder(&s), State: admin.RecoverableUnknown, Why: err.Error()})
			continue
		}
		g.Go(func() error {
			if r, err := planHere(ctx, a, &s); err != nil {
				list[i].Base, list[i].BaseError = baseUnknown, err.Error()
			} else {
				list[i].set(r)
			}
			return nil
		})
	}
	_ = g.Wait() // errors are in the list
	return list
}

func planHere(ctx context.Context, a *app.App, s *admin.Stream) (r admin.Recoverable, err error) {
	ctx, cancel := context.WithTimeout(ctx, baseTimeout)
	defer cancel()
	err = a.WithBackups(ctx, app.ArchiveFolder(s), func(folder *store.Store) error {
		p := archive.Planner{Incremental: true}
		if err := p.Refresh(ctx, folder); err != nil {
			return err
		}
		plan, err := p.Plan(ctx, recoverable.Query(s.TableID))
		if err != nil {
			return err
		}
		if r = recoverable.Of(app.ArchiveFolder(s), plan, &recoverable.Archived{Reached: s.Out.Reached}); len(r.Keys) > 0 {
			r.Warnings = append(r.Warnings, "it is unknown whether the nodes have the keys: the control plane runs an earlier release")
		}
		return nil
	})
	return r, err
}

// unarchived describes the archives that schedules ask for, and that are not in a list: of one table, or of
// all for "".
func unarchived(ctx context.Context, c app.Cluster, table string, list []admin.Stream) (said []string, _ error) {
	schedules, err := c.Schedules(ctx)
	if admin.Refused(err, http.StatusForbidden) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	tables, err := c.Tables(ctx, false)
	for _, s := range schedules {
		var spec create.Spec
		if s.Kind != create.Kind || json.Unmarshal(s.Spec, &spec) != nil || !spec.Archive {
			continue
		}
		var names []string
		for _, t := range tables {
			own := func(o admin.Stream) bool { return o.TableID == t.ID && app.ArchiveFolder(&o) == spec.To }
			if t.Status == "available" && cmp.Or(table, t.Name) == t.Name && (spec.All || slices.Contains(spec.Tables, t.Name)) &&
				!slices.ContainsFunc(list, own) {
				names = append(names, t.Name)
			}
		}
		why := "has not started that"
		if s.Paused != "" {
			why = "is paused"
		}
		if len(names) > 0 {
			said = append(said, fmt.Sprintf("the log of %s is not archived to %s, because schedule %s %s: see pegasus cluster protection",
				strings.Join(names, ", "), spec.To, s.Name, why))
		}
	}
	return said, err
}
