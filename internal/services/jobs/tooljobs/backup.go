package tooljobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/wire"
)

// startBackup answers once the cut was made, because the ID of the backup is its moment.
func startBackup(ctx context.Context, h *Handler, q *wire.StartBackupAppRequest) wire.Message {
	id, hint, err := h.startBackup(ctx, q)
	if err != nil {
		code, text := h.codeOf(err)
		return &wire.StartBackupAppResponse{Err: code, HintMessage: text}
	}
	return &wire.StartBackupAppResponse{Err: wire.ErrOK, HintMessage: hint, BackupID: &id}
}

func (h *Handler) startBackup(ctx context.Context, q *wire.StartBackupAppRequest) (id int64, hint string, err error) {
	t, err := h.table(ctx, wire.ErrInvalidState, func(t *wire.AppInfo) bool { return t.AppID == q.AppID })
	if err != nil {
		return 0, "", err
	}
	to, err := h.folder(q.BackupProviderType, q.BackupPath)
	if err != nil {
		return 0, "", err
	}
	j, err := h.start(ctx, create.Kind, create.Spec{To: to, Tables: []string{t.AppName}})
	if err != nil {
		return 0, "", err
	}
	j, err = h.await(ctx, j.ID, func(j *job.Job) bool { return create.BackupOf(j) != "" })
	if err != nil {
		return 0, "", err
	}
	backup := create.BackupOf(j)
	return number(backup), fmt.Sprintf("job %s is creating backup %s of table %s in %s", j.ID, backup, t.AppName, to), nil
}

// number is the ID of a backup as the tools have it.
func number(id manifest.ID) int64 { return id.Time().UnixMilli() }

// queryBackups lists what the control plane remembers: the jobs of a week.
func queryBackups(ctx context.Context, h *Handler, q *wire.QueryBackupStatusRequest) wire.Message {
	t, err := h.table(ctx, wire.ErrInvalidParameters, func(t *wire.AppInfo) bool { return t.AppID == q.AppID })
	if err != nil {
		code, text := h.codeOf(err)
		return &wire.QueryBackupStatusResponse{Err: code, HintMessage: text}
	}
	var items []wire.BackupItem
	for _, j := range h.opts.Meta.Jobs().List() {
		var spec create.Spec
		if j.Kind != create.Kind || json.Unmarshal(j.Spec, &spec) != nil || !spec.All && !slices.Contains(spec.Tables, t.AppName) {
			continue
		}
		item := wire.BackupItem{
			BackupID: number(create.BackupOf(j)), AppName: t.AppName, BackupProviderType: h.provider(spec.To), BackupPath: spec.To,
			StartTimeMS: j.CreateUnix * 1000, EndTimeMS: j.EndUnix * 1000, IsBackupFailed: j.Ended() && j.Phase != job.Done,
		}
		if q.BackupID == nil || *q.BackupID == 0 || *q.BackupID == item.BackupID {
			items = append(items, item)
		}
	}
	if len(items) == 0 {
		return &wire.QueryBackupStatusResponse{
			Err: wire.ErrInvalidParameters, HintMessage: fmt.Sprintf("no recent job made such a backup of table %s: `pegasus backup ls` lists the stored backups", t.AppName),
		}
	}
	return &wire.QueryBackupStatusResponse{Err: wire.ErrOK, BackupItems: items}
}

// provider is the name of the one whose folder an address is in, else the address.
func (h *Handler) provider(address string) string {
	for _, name := range slices.Sorted(maps.Keys(h.opts.Providers)) {
		if strings.HasPrefix(address+"/", strings.TrimSuffix(h.opts.Providers[name], "/")+"/") {
			return name
		}
	}
	return address
}

// startRestore answers once the new table is there, empty; the tools then wait until it serves, which it does when all rows are in it.
func startRestore(ctx context.Context, h *Handler, q *wire.StartRestoreRequest) wire.Message {
	id, err := h.startRestore(ctx, q)
	if err != nil {
		code, _ := h.codeOf(err)
		return &wire.CreateAppResponse{Err: code, AppID: -1}
	}
	return &wire.CreateAppResponse{Err: wire.ErrOK, AppID: id}
}

func (h *Handler) startRestore(ctx context.Context, q *wire.StartRestoreRequest) (table int32, err error) {
	if q.SkipBadPartition {
		return 0, refuse(wire.ErrInvalidParameters, "a restore covers the whole table or fails: skipping bad partitions is not supported")
	}
	switch _, err := h.table(ctx, wire.ErrAppNotExist, named(q.NewAppName)); {
	case err == nil:
		return 0, refuse(wire.ErrAppExist, "table %s already exists", q.NewAppName)
	case !isMissing(err):
		return 0, err
	}
	from, err := h.folder(q.BackupProviderName, q.RestorePath)
	if err != nil {
		return 0, err
	}
	backup, err := h.find(ctx, from, q.AppName, q.TimeStamp)
	if err != nil {
		return 0, err
	}
	j, err := h.start(ctx, restore.Kind, restore.Spec{From: from, Backup: backup, Source: q.AppName, Table: q.NewAppName})
	if err != nil {
		return 0, err
	}
	j, err = h.await(ctx, j.ID, func(j *job.Job) bool { return restore.TableOf(j) != 0 })
	if err != nil {
		return 0, err
	}
	return restore.TableOf(j), nil
}

func isMissing(err error) bool {
	var r *refusal
	return errors.As(err, &r) && r.code == wire.ErrAppNotExist
}

// find looks for the backup of a table that the tools call so.
func (h *Handler) find(ctx context.Context, from, table string, id int64) (found manifest.ID, err error) {
	files, err := h.opts.Open(ctx, from)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, files.Close()) }()
	s, err := store.Open(ctx, files)
	if err != nil {
		return "", err
	}
	ids, err := s.Backups(ctx)
	if err != nil {
		return "", err
	}
	for _, backup := range ids {
		if number(backup) != id {
			continue
		}
		if m, err := s.Manifest(ctx, backup); err != nil || m.Table(table) != nil {
			return backup, err
		}
	}
	return "", refuse(wire.ErrObjectNotFound, "%s has no backup %d with a table %s", from, id, table)
}
