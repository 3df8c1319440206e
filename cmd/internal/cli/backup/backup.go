// Package backup implements `pegasus backup`.
package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
)

// Command returns `pegasus backup`.
func Command(a *app.App, archives ArchiveStates) *cobra.Command {
	cmd := app.Group("backup", "Create, schedule, inspect, verify, mirror, export and remove backups",
		newBackupCreateCmd(a), newBackupScheduleCmd(a), newBackupRehearseCmd(a), newBackupLsCmd(a), newBackupShowCmd(a), newBackupVerifyCmd(a), newBackupRmCmd(a), newBackupGCCmd(a),
		newBackupCatCmd(a), newBackupDiffCmd(a), newBackupCopyCmd(a), newBackupMirrorCmd(a), newBackupExportCmd(a), newBackupKeyCmd(a), newBackupKeysCmd(a),
		newBackupStatusCmd(a, archives), newBackupAcceptGapCmd(a))
	cmd.Long = `Backups are stored in a folder whose URL is hdfs://HOST:PORT/PATH, s3://BUCKET/PATH or file:///PATH.
Only create, schedule, status, mirror, rehearse and keys need a cluster; the other commands access the folder directly.

ID is a backup ID, a unique prefix of one, or "latest". Encrypted backups need their key: pass
--key-file FILE, or set client.backup_key_file. See docs/guides/backup.md.`
	return cmd
}

// removed is an error if one of these backups is known to be gone. Who reads without a pin asks it after something was amiss: a manifest goes before its
// objects do, so what is missing of a backup that is still there is damage.
func removed(ctx context.Context, s *store.Store, ids ...manifest.ID) error {
	for _, id := range ids {
		if _, err := s.Manifest(ctx, id); errors.Is(err, store.ErrNoBackup) {
			return fmt.Errorf("%w: the backup was removed while it was being read", err)
		}
	}
	return nil
}

// unlessRemoved is err, which came of reading backups, or its reason if one of them is gone.
func unlessRemoved(ctx context.Context, s *store.Store, err error, ids ...manifest.ID) error {
	if err == nil {
		return nil
	}
	return cmp.Or(removed(ctx, s, ids...), err)
}

// backupRow is a backup in a list.
type backupRow struct {
	ID       manifest.ID `json:"id"`
	Cut      time.Time   `json:"cut"`
	Seconds  float64     `json:"seconds"` // from the cut to the manifest
	Tables   []string    `json:"tables"`
	Rows     *uint64     `json:"rows"`      // null if a digest is unknown
	Bytes    int64       `json:"bytes"`     // of all its files
	OwnBytes int64       `json:"own_bytes"` // that no older backup has stored
	Error    string      `json:"error,omitempty"`

	Schedule    string `json:"schedule,omitempty"`
	LogBytes    int64  `json:"log_bytes"` // up to the next backup that keeps log
	LogReleased bool   `json:"log_released,omitempty"`
}

type backupList []backupRow

func (l backupList) Table() render.Table {
	t := render.Table{
		Columns: []string{"ID", "CUT", "TOOK", "TABLES", "ROWS", "SIZE", "NEW", "LOG", "SCHEDULE"}, Right: []int{2, 4, 5, 6, 7},
		Empty: "no backups",
	}
	for _, b := range l {
		if b.Error != "" {
			t.Rows = append(t.Rows, []string{string(b.ID), app.Stamp(b.Cut), "", b.Error, "", "", "", "", ""})
			continue
		}
		tables, log := strings.Join(b.Tables, " "), units.Bytes(uint64(b.LogBytes))
		if b.LogReleased && b.LogBytes == 0 {
			log = "released"
		} else if b.LogBytes == 0 {
			log = "-"
		}
		if len(b.Tables) > 3 {
			tables = fmt.Sprintf("%s and %d more", strings.Join(b.Tables[:3], " "), len(b.Tables)-3)
		}
		t.Rows = append(t.Rows, []string{
			string(b.ID), app.Stamp(b.Cut), fmt.Sprintf("%.0fs", b.Seconds), tables, app.RowCount(b.Rows),
			units.Bytes(uint64(b.Bytes)), units.Bytes(uint64(b.OwnBytes)), log, cmp.Or(b.Schedule, "-"),
		})
	}
	return t
}

func newBackupLsCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "ls URL",
		Short: "List the backups in a folder, oldest first",
		Long: `List the backups in a folder, oldest first. CUT is the point in time of the backup,
SIZE is the amount of data that a restore reads, and NEW is the part that is not shared with an
older backup. LOG is the archived log from there to the next backup. ROWS is unknown for a backup
that did not read the rows of a large, mostly unchanged table; the first one of each week does.`,
		Example: `  pegasus backup ls hdfs://namenode:8020/backups/east`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithBackups(cmd.Context(), args[0], func(s *store.Store) error { return backupLs(cmd.Context(), a, s, args[0]) })
		},
	}
}

// surveyLog says which backups keep which log. read may be nil.
func surveyLog(ctx context.Context, s *store.Store, read *archive.Catalog) (*archive.Survey, *retention.Plan, error) {
	v, err := (&archive.Planner{Incremental: true, Catalog: read}).Survey(ctx, s)
	if err != nil {
		return nil, nil, fmt.Errorf("measure the archived log: %w", err)
	}
	plan, err := v.Decide(ctx, nil, time.Now())
	return v, plan, err
}

// addLog completes the rows, and returns warnings. The list is useful without the log, so it does not fail.
func (l backupList) addLog(ctx context.Context, s *store.Store, read *archive.Catalog, url string) []string {
	v, plan, err := surveyLog(ctx, s, read)
	if err != nil {
		return []string{err.Error()}
	}
	released := map[manifest.ID]bool{}
	for i, b := range v.Backups {
		released[b.ID] = v.Copies[i].LogReleased
	}
	for i, b := range l {
		l[i].LogBytes, l[i].LogReleased = plan.LogBytes[string(b.ID)], released[b.ID]
	}
	return plan.Hold.Warnings(url)
}

func backupLs(ctx context.Context, a *app.App, s *store.Store, url string) error {
	ids, err := s.Backups(ctx)
	if err != nil {
		return err
	}
	bar := a.Progress("reading manifests", int64(len(ids)))
	defer bar.Done()
	var read archive.Catalog
	list := backupList{}
	seen := map[string]bool{}
	damaged := false
	for _, id := range ids {
		m, err := s.Manifest(ctx, id)
		switch {
		case errors.Is(err, store.ErrNoBackup): // removed meanwhile
		case errors.Is(err, manifest.ErrInvalid):
			list, damaged = append(list, backupRow{ID: id, Cut: id.Time(), Error: err.Error()}), true
		case err != nil:
			return err
		default:
			read.Add(m)
			list = append(list, backupRowOf(m, seen))
		}
		bar.Add(1)
	}
	defer a.Warn(list.addLog(ctx, s, &read, url)...)
	if err := a.Out.Print(list); err != nil || !damaged {
		return err
	}
	return app.ErrUnhealthy
}

// backupRowOf adds what the backup stores to seen.
func backupRowOf(m *manifest.Manifest, seen map[string]bool) backupRow {
	cut := time.UnixMicro(m.CutMicros).UTC()
	row := backupRow{ID: m.ID, Schedule: m.Schedule, Cut: cut, Seconds: time.UnixMilli(m.CompletedUnixMs).Sub(cut).Seconds()}
	row.Seconds = max(row.Seconds, 0) // a fast clock may have dated the cut
	rows, known := uint64(0), true
	for _, t := range m.Tables {
		row.Tables = append(row.Tables, t.Name)
		full, _ := t.Digest()
		rows, known = rows+full.Rows, known && t.HasDigest()
	}
	if known {
		row.Rows = &rows
	}
	for f := range m.Files {
		row.Bytes += f.Bytes
		stored := f.Object
		if stored == "" { // a small file, in the manifest
			sum := sha256.Sum256(f.Inline)
			stored = string(sum[:])
		}
		if !seen[stored] {
			seen[stored] = true
			row.OwnBytes += f.Whole().Bytes
		}
	}
	row.OwnBytes = min(row.OwnBytes, row.Bytes) // a pack may have files of a removed backup
	return row
}
