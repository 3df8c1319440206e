package server

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/services/jobs/foldercheck"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
)

// settingChecks implements meta.SettingChecks: it says what each setting needs of its folders.
type settingChecks struct {
	meta     *controlPlane
	folders  folderUses
	remote   *remoteFiles
	security *security
	log      *slog.Logger
}

func (c settingChecks) Schedule(ctx context.Context, set *job.Schedule) (err error) {
	var backup create.Spec
	var test restore.RehearsalSpec
	switch {
	case set.Kind == restore.RehearsalKind && json.Unmarshal(set.Spec, &test) == nil:
		_, err = c.check(ctx, foldercheck.Use{URL: test.From})
	case set.Kind == create.Kind && json.Unmarshal(set.Spec, &backup) == nil:
		use := useOf(&backup)
		use.Known = c.folders.remembered(use.URL)
		if err = c.checkDestination(ctx, use); errors.Is(err, store.ErrForeign) && c.backedUpIn(ctx, use.URL, set.Name) {
			err = errcode.Errorf(errcode.RestoredSchedule, "%w; pegasus restore cluster --missing --schedules --wait --move %s "+
				"gives that cluster's schedules a new one", err, quote.Word(use.URL+"=NEW_URL"))
		}
	}
	return err
}

func useOf(spec *create.Spec) foldercheck.Use {
	return foldercheck.Use{
		URL: spec.To, Writes: true, Removes: spec.KeepLast > 0 || spec.KeepSeconds > 0, KeepSeconds: spec.KeepSeconds, Lock: spec.Lock,
	}
}

// backedUpIn reports whether the settings in a folder have a schedule of a name.
func (c settingChecks) backedUpIn(ctx context.Context, url, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, ownTimeout)
	defer cancel()
	files, err := c.remote.openExisting(ctx, url)
	if err != nil {
		return false
	}
	defer files.Close() // nothing is written
	s, err := store.Open(ctx, files)
	if err != nil {
		return false
	}
	m, _, _ := restore.LastSettings(ctx, s.WithKey(c.security.backupKey), archive.Newest)
	return m != nil && slices.ContainsFunc(m.Schedules, func(o manifest.Schedule) bool { return o.Name == name })
}

func (c settingChecks) Stream(ctx context.Context, s *admin.LinkStream) error {
	var config archive.Config
	if !strings.HasPrefix(s.Name, archive.StreamPrefix) || json.Unmarshal(s.Config, &config) != nil {
		return nil
	}
	use := foldercheck.Use{URL: config.To, Writes: true, Lock: config.Lock}
	if !s.NewDestination {
		use.Known = c.folders.remembered(use.URL)
	}
	if err := c.checkDestination(ctx, use); err != nil {
		return fmt.Errorf("%w. The archive was not started or changed", err)
	}
	return nil
}

// copiedFeed checks a feed that a pair brings here. The guard is opened after the control plane.
func (c settingChecks) copiedFeed(config json.RawMessage) error {
	return c.security.guard.CheckStream(config)
}

// Job checks mirrors. Other jobs end at once if their folder refuses them.
func (c settingChecks) Job(ctx context.Context, kind string, raw json.RawMessage) error {
	spec, is := mirror.SpecOf(kind, raw)
	if !is {
		return nil
	}
	from, err := c.check(ctx, foldercheck.Use{URL: spec.From, Origin: spec.Folder == ""})
	if err != nil {
		return fmt.Errorf("open the origin: %w", err)
	}
	use := useOf(&create.Spec{To: spec.To, KeepLast: spec.KeepLast, KeepSeconds: spec.KeepSeconds, Lock: spec.Lock})
	use.Known = spec.Folder
	to, err := c.check(ctx, use)
	if err != nil {
		return err
	}
	replaced := "" // a change of settings is checked while the old job still runs
	for _, j := range c.meta.Jobs().List() {
		if old, is := mirror.SpecOf(j.Kind, j.Spec); is && !j.Ended() && mirror.Same(old.To, spec.To) {
			replaced = j.ID
		}
	}
	return cmp.Or(spec.CheckDistinct(from, to), spec.CheckWriter(c.folders.writerOf(spec.To, to, replaced)))
}

// checkDestination keeps schedules and archives out of a running mirror, unless an earlier release has let them in.
func (c settingChecks) checkDestination(ctx context.Context, use foldercheck.Use) error {
	identity, err := c.check(ctx, use)
	if writer := c.folders.mirrorInto(use.URL, identity, ""); err == nil && writer != "" && !c.inForce(use) {
		return fmt.Errorf("%s is a mirror, which only %s may write to: choose another folder, or end that with pegasus backup mirror stop",
			use.URL, writer)
	}
	return err
}

func (c settingChecks) check(ctx context.Context, use foldercheck.Use) (identity string, _ error) {
	self, err := c.meta.owner()
	if err != nil || use.Known != "" && c.inForce(use) { // a member that no longer leads refuses the request anyway
		return use.Known, nil
	}
	checker := foldercheck.Checker{Storage: c.remote.storage, ClusterUUID: self.UUID, Allowed: c.allowed, Logger: c.log.With("part", "backup")}
	return checker.Check(ctx, use)
}

// inForce reports whether a running schedule or archive needs as much of the folder already. Their
// settings, such as how long the nodes retain log, must stay changeable whatever the storage answers.
func (c settingChecks) inForce(use foldercheck.Use) bool {
	covers := func(o foldercheck.Use) bool {
		return o.URL == use.URL && (o.Removes || !use.Removes) && o.KeepSeconds >= use.KeepSeconds && (o.Lock != 0 || use.Lock == 0)
	}
	for _, s := range c.meta.Schedules() {
		var spec create.Spec
		if s.Kind == create.Kind && s.Paused == "" && json.Unmarshal(s.Spec, &spec) == nil && covers(useOf(&spec)) {
			return true
		}
	}
	for _, s := range c.meta.StandingStreams() {
		if to, is := strings.CutPrefix(s.Name, archive.StreamPrefix); is && covers(foldercheck.Use{URL: to, Lock: archive.LockOf(s.Config)}) {
			return true
		}
	}
	return false
}

func (c settingChecks) allowed(ctx context.Context, use foldercheck.Use) error {
	if !use.Writes {
		return c.security.guard.CheckSource(use.URL)
	}
	if err := c.security.guard.CheckDestination(use.URL); err != nil {
		return err
	}
	return c.remote.checkNesting(ctx, use.URL)
}
