package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
	"github.com/pegasuskv/pegasus/internal/services/storage/s3"
)

// maxNamedFolders keeps the files of one folder from displacing all that the cluster remembers.
const maxNamedFolders = 128

// sourceRecorder runs restores, and records their folders for pegasus backup keys, since jobs expire.
type sourceRecorder struct {
	*restore.Worker
	meta *controlPlane
}

// Run implements job.Worker.
func (r sourceRecorder) Run(ctx context.Context, h *job.Handle) error {
	if err := r.Worker.Run(ctx, h); err != nil {
		return err
	}
	var spec restore.Spec
	_ = json.Unmarshal(h.Spec(), &spec) // it was checked
	urls, err := r.namedIn(ctx, spec.From)
	if urls = slices.Compact(slices.Sorted(slices.Values(urls))); len(urls) > maxNamedFolders {
		urls, err = urls[:maxNamedFolders], errors.Join(err, fmt.Errorf("only %d are recorded, and not %q", maxNamedFolders, urls[maxNamedFolders:]))
	}
	record := func(n *retention.Notes) { n.AddOtherFolders(append(urls, s3.WithoutView(spec.From))...) }
	if err = errors.Join(err, r.meta.ChangeFolderNotes(ctx, record)); err != nil {
		r.Logger.Warn("cannot record the source of a restore and its copies: name them when you run pegasus backup keys",
			"job", h.ID(), "from", spec.From, "error", err)
	}
	return nil
}

// namedIn returns the other folders of a folder's owner, unless that is this cluster.
func (r sourceRecorder) namedIn(ctx context.Context, url string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, settingsTimeout)
	defer cancel()
	files, err := r.Open(ctx, url)
	if err != nil {
		return nil, err
	}
	defer files.Close() // nothing is written
	from, err := store.Open(ctx, files)
	if err != nil {
		return nil, err
	}
	if self, err := r.Cluster.Self(); err != nil || self.UUID == from.Root().ClusterUUID {
		return nil, err
	}
	urls, unlisted := from.Mirrors(ctx)
	m, _, err := restore.LastSettings(ctx, from.WithKey(r.Key), archive.Newest)
	if m == nil {
		return urls, errors.Join(unlisted, err)
	}
	for _, spec := range mirror.Extract(slices.Clone(m.Schedules)) {
		urls = append(urls, spec.From, spec.To)
	}
	for _, c := range m.Schedules {
		var spec create.Spec
		if c.Kind == create.Kind && json.Unmarshal(c.Spec, &spec) == nil {
			urls = append(urls, spec.To)
		}
	}
	return urls, unlisted
}
