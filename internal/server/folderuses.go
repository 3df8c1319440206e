package server

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
)

// folderUses says which schedules, archives and mirrors use a backup folder.
type folderUses struct{ meta *controlPlane }

// schedules is create.Worker.Schedules.
func (f folderUses) schedules() (running, paused []create.Spec) {
	for _, schedule := range f.meta.Schedules() {
		var spec create.Spec
		switch {
		case schedule.Kind != create.Kind || json.Unmarshal(schedule.Spec, &spec) != nil || spec.Schedule == "":
		case schedule.Paused == "":
			running = append(running, spec)
		default:
			paused = append(paused, spec)
		}
	}
	return running, paused
}

// scheduled is create.Worker.Expected. An address is tied to its folder while a schedule that
// has succeeded writes there.
func (f folderUses) scheduled(url string) string {
	writesThere := func(kind string, raw json.RawMessage) bool {
		var spec create.Spec
		return kind == create.Kind && json.Unmarshal(raw, &spec) == nil && spec.To == url
	}
	written, used := f.meta.BackupFolders()[url] // release 0.1.0 has only its jobs to show that
	hasSucceeded := func(c job.Schedule) bool {  // perhaps only with first backups, which are no runs of it
		var spec create.Spec
		return c.GoodUnix != 0 || json.Unmarshal(c.Spec, &spec) == nil && spec.Archive && (written.Unix() >= c.MadeUnix || f.hasBasedArchive(url))
	}
	if !slices.ContainsFunc(f.meta.Schedules(), func(c job.Schedule) bool { return writesThere(c.Kind, c.Spec) && hasSucceeded(c) }) {
		return ""
	}
	if !used && !slices.ContainsFunc(f.meta.Jobs().List(), func(j *job.Job) bool { return j.Phase == job.Done && writesThere(j.Kind, j.Spec) }) {
		return ""
	}
	return cmp.Or(f.meta.BackupFolderIdentity(url), create.UsedFolder)
}

func (f folderUses) hasBasedArchive(url string) bool {
	return slices.ContainsFunc(f.meta.StandingStreams(), func(stream meta.StandingStream) bool {
		return stream.Name == archive.StreamPrefix+url && stream.Based != ""
	})
}

// remembered returns the identity of the folder that archives write to at an address, or else of
// the one that backups went to, or "".
func (f folderUses) remembered(url string) string {
	for _, stream := range f.meta.StandingStreams() {
		if stream.Name == archive.StreamPrefix+url && stream.Identified() {
			return stream.Destination
		}
	}
	return f.meta.BackupFolderIdentity(url)
}

// writerOf is mirror.Worker.Writer.
func (f folderUses) writerOf(url, identity, own string) string {
	for _, c := range f.meta.Schedules() {
		var spec create.Spec
		if c.Kind == create.Kind && json.Unmarshal(c.Spec, &spec) == nil && f.isFolder(spec.To, url, identity) {
			return "schedule " + c.Name
		}
	}
	for _, stream := range f.meta.StandingStreams() {
		if to, archives := strings.CutPrefix(stream.Name, archive.StreamPrefix); archives && f.isFolder(to, url, identity) {
			return "the log archive of table " + stream.TableName
		}
	}
	return f.mirrorInto(url, identity, own)
}

// isFolder reports whether another URL leads to a folder, whose identity may be unknown.
func (f folderUses) isFolder(other, url, identity string) bool {
	return mirror.Same(other, url) || identity != "" && f.remembered(other) == identity
}

// mirrorInto names a job other than own that mirrors to a folder, or returns "".
func (f folderUses) mirrorInto(url, identity, own string) string {
	for _, j := range f.meta.Jobs().List() {
		spec, mirrors := mirror.SpecOf(j.Kind, j.Spec)
		if mirrors && j.ID != own && !j.Ended() && (f.isFolder(spec.To, url, identity) || identity != "" && mirror.FolderOf(j.Data) == identity) {
			return "job " + j.ID
		}
	}
	return ""
}
