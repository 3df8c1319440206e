package server

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/jobs/mirror"
)

// mirrorJobs is the runner of mirrors, on the control plane's leader.
func (s *Server) mirrorJobs() *job.BackgroundRunner {
	return job.Background(&mirror.Worker{
		OpenOrigin: s.openExisting, Create: s.openRemote, Reopen: mirror.Open(s.lasting(s.reopenRemote)),
		Self: restored{s}.Self, Key: s.backupKey, Writer: s.writerOf,
		Backups: &create.Worker{Live: s.liveHistory, Incarnations: s.incarnations, Schedules: s.backupSchedules},
		Stored: func(ctx context.Context, url, identity string) error {
			if err := s.meta.NoteBackup(ctx, url); err != nil {
				return err
			}
			return s.meta.NoteBackupFolderIdentity(ctx, url, identity)
		},
		Meter: blob.Meter{WriteLimit: s.backupLimit(), Rest: s.background.Rest}, Logger: s.log.With("part", "mirror"),
	})
}

// writerOf is mirror.Worker.Writer.
func (s *Server) writerOf(url, identity, own string) string {
	for _, c := range s.meta.Schedules() {
		var spec create.Spec
		if c.Kind == create.Kind && json.Unmarshal(c.Spec, &spec) == nil && s.isFolder(spec.To, url, identity) {
			return "schedule " + c.Name
		}
	}
	for _, stream := range s.meta.StandingStreams() {
		if to, archives := strings.CutPrefix(stream.Name, archive.StreamPrefix); archives && s.isFolder(to, url, identity) {
			return "the log archive of table " + stream.TableName
		}
	}
	return s.mirrorInto(url, identity, own)
}

// isFolder reports whether another URL leads to a folder, whose identity may be unknown.
func (s *Server) isFolder(other, url, identity string) bool {
	return mirror.Same(other, url) || identity != "" && s.rememberedFolder(other) == identity
}

// mirrorInto names a job other than own that mirrors to a folder, or returns "".
func (s *Server) mirrorInto(url, identity, own string) string {
	for _, j := range s.meta.Jobs().List() {
		spec, mirrors := mirror.SpecOf(j.Kind, j.Spec)
		if mirrors && j.ID != own && !j.Ended() && (s.isFolder(spec.To, url, identity) || identity != "" && mirror.FolderOf(j.Data) == identity) {
			return "job " + j.ID
		}
	}
	return ""
}
