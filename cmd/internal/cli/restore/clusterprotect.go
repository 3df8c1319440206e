package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
)

// moves are the values of --move, each OLD=NEW.
type moves []string

// movePattern splits at the = before a URL, since a path may have one too.
var movePattern = regexp.MustCompile(`^(.+?)/*=([a-z0-9]+://.+?)/*$`)

func (m moves) check() error {
	for _, move := range m {
		urls := movePattern.FindStringSubmatch(move)
		if urls == nil {
			return app.Usagef("--move: want OLD=NEW, the URLs of two folders")
		}
		if err := remote.CheckWritable(urls[2] + "/below"); err != nil { // it may be a whole bucket
			return app.Usagef("--move: %v", err)
		}
	}
	return nil
}

// of returns the new URL of a folder by the longest OLD that it is in, or "".
func (m moves) of(folder string) (moved string) {
	longest := 0
	for _, move := range m {
		urls := movePattern.FindStringSubmatch(move)
		if rest, in := strings.CutPrefix(folder+"/", urls[1]+"/"); in && len(urls[1]) > longest {
			moved, longest = strings.TrimRight(urls[2]+"/"+rest, "/"), len(urls[1])
		}
	}
	return moved
}

// protectionPlan is what becomes of the schedules and mirrors of a backup.
type protectionPlan struct {
	schedules []plannedSchedule
	mirrors   []mirror.Spec // those that start
	said      string        // lines, each after a line break
}

// plannedSchedule is created paused, for the reason in Paused.
type plannedSchedule struct {
	manifest.Schedule
	moved bool // it has a new folder
	runs  bool // once the tables are restored
	kept  bool // the cluster has one of its name, which stays as it is
}

// folderKeys says where the spec of each kind of schedule has its folder.
var folderKeys = map[string]string{create.Kind: "to", restore.RehearsalKind: "from"}

func planProtection(m *manifest.Manifest, moved moves) (p protectionPlan, _ error) {
	schedules := slices.Clone(m.Schedules)
	mirrors := mirror.Extract(schedules)
	var folders []string
	for _, s := range schedules {
		if folder := p.addSchedule(s, m.ID, moved); folder != "" {
			folders = append(folders, folder)
		}
	}
	for _, spec := range mirrors {
		folders = append(folders, spec.From, spec.To)
		from, to := moved.of(spec.From), moved.of(spec.To)
		if from == "" || to == "" {
			p.say("the mirror of %s in %s is not started: that needs --schedules, and --move for both folders", spec.From, spec.To)
			continue
		}
		spec.From, spec.To = from, to
		if err := spec.Check(); err != nil {
			return p, app.Usagef("--move: %v", err)
		}
		p.mirrors = append(p.mirrors, spec)
		p.say("the mirror of %s then starts in %s", from, to)
	}
	for _, t := range m.Tables {
		if t.Archived && !slices.ContainsFunc(p.schedules, func(s plannedSchedule) bool { return s.archives(t.Name) }) {
			p.say("the log archive of table %s belongs to no schedule, and is not started: see pegasus archive start", t.Name)
		}
	}
	for _, move := range moved {
		if !slices.ContainsFunc(folders, func(folder string) bool { return moves{move}.of(folder) != "" }) {
			slices.Sort(folders)
			return p, app.Preconditionf("--move %s: no backed-up schedule or mirror has that folder; they have: %s. Give --move for those. "+
				"A mirror that started after the backup is not in it: leave its --move out, and run pegasus backup mirror start afterwards",
				move, cmp.Or(strings.Join(slices.Compact(folders), ", "), "none"))
		}
	}
	return p, nil
}

// warnOfOtherMirrors names the mirrors of a folder that a backup in it does not list.
func warnOfOtherMirrors(ctx context.Context, a *app.App, s *store.Store, m *manifest.Manifest) {
	noted, err := s.Mirrors(ctx)
	if err != nil {
		a.Warn(fmt.Sprintf("the folder may have had more mirrors: %v", err))
	}
	listed := mirror.Extract(slices.Clone(m.Schedules))
	for _, url := range noted {
		if !slices.ContainsFunc(listed, func(spec mirror.Spec) bool { return mirror.Same(spec.To, url) }) {
			a.Warn(fmt.Sprintf("the backups were mirrored to %s, which the backup does not list: if that mirror still ran, "+
				"replace it with pegasus backup mirror start", quote.Word(url)))
		}
	}
}

func (p *protectionPlan) say(format string, args ...any) {
	p.said += "\n  " + fmt.Sprintf(format, args...)
}

// addSchedule changes only the folder of a schedule, and returns the old one, "" if it has none.
func (p *protectionPlan) addSchedule(old manifest.Schedule, backup manifest.ID, moved moves) (folder string) {
	s, key := plannedSchedule{Schedule: old}, folderKeys[old.Kind]
	var spec map[string]json.RawMessage
	if json.Unmarshal(s.Spec, &spec) == nil && json.Unmarshal(spec[key], &folder) == nil && moved.of(folder) != "" {
		spec[key], _ = json.Marshal(moved.of(folder)) // a string
		s.Spec, _ = json.Marshal(spec)
		s.moved = true
	}
	s.runs = old.Paused == "" && (s.moved || folder == "" && len(moved) > 0)
	remedy := "resume it once the tables are restored"
	switch {
	case s.runs && s.moved:
		p.say("schedule %s then runs in %s", s.Name, moved.of(folder))
	case s.runs:
		p.say("schedule %s then runs", s.Name)
	case s.moved:
		p.say("schedule %s moves to %s, and stays paused as it was: %s", s.Name, moved.of(folder), old.Paused)
	case folder != "":
		remedy = "give it a folder of this cluster with pegasus restore cluster --move"
		p.say("schedule %s needs a new folder to run: --schedules --wait --move %s", s.Name, quote.Word(folder+"=NEW_URL"))
		if len(moved) > 0 {
			p.say("warning: schedule %s stays PAUSED, because no --move names its folder: repeat the command with that one and --missing", s.Name)
		}
	}
	s.Paused = cmp.Or(s.Paused, fmt.Sprintf("restored from %s: %s", backup, remedy))
	p.schedules = append(p.schedules, s)
	return folder
}

// backup returns the spec of a schedule of backups, and the zero value for another.
func (s *plannedSchedule) backup() (spec create.Spec) {
	if s.Kind == create.Kind {
		_ = json.Unmarshal(s.Spec, &spec) // as it was checked
	}
	return spec
}

func (s *plannedSchedule) archives(table string) bool {
	spec := s.backup()
	return spec.Archive && (spec.All || slices.Contains(spec.Tables, table))
}

// check leaves out what the cluster has already, and asks the control plane about the rest. A paused
// schedule is replaced if it moves, since an earlier restore has left it so.
func (p *protectionPlan) check(ctx context.Context, c app.Cluster) error {
	if len(p.schedules) == 0 {
		return nil
	}
	there, err := c.Schedules(ctx)
	if err != nil {
		return err
	}
	for i := range p.schedules {
		s := &p.schedules[i]
		if j := slices.IndexFunc(there, func(o admin.Schedule) bool { return o.Name == s.Name }); j >= 0 {
			own := plannedSchedule{Schedule: manifest.Schedule{Kind: there[j].Kind, Spec: there[j].Spec}}
			if s.kept = there[j].Paused == "" || !s.moved; s.kept && s.moved && !mirror.Same(own.backup().To, s.backup().To) {
				return app.Preconditionf("the cluster runs a schedule %s in another folder: pause it to have it replaced", s.Name)
			} else if s.kept {
				s.Kind, s.Spec = own.Kind, own.Spec
				continue
			}
		}
		err := app.Precheck(ctx, c, func(ctx context.Context) error {
			if s.moved {
				return c.PutSchedule(ctx, s.Name, s.Kind, s.Cron, s.Spec)
			}
			return c.PutPausedSchedule(ctx, s.Name, s.Kind, s.Cron, s.Spec, s.Paused)
		})
		if err != nil {
			return fmt.Errorf("schedule %s: %w", s.Name, err)
		}
	}
	return p.checkMirrors(ctx, c)
}

// checkMirrors asks about each mirror as about a schedule with its folder and retention, because its
// origin does not exist yet.
func (p *protectionPlan) checkMirrors(ctx context.Context, c app.Cluster) error {
	jobs, err := c.Jobs(ctx)
	if err != nil {
		return err
	}
	for _, j := range jobs {
		if running, is := mirror.SpecOf(j.Kind, j.Spec); is && !j.Ended() {
			p.mirrors = slices.DeleteFunc(p.mirrors, func(m mirror.Spec) bool { return mirror.Same(m.To, running.To) })
		}
	}
	for _, m := range p.mirrors {
		like := &create.Spec{To: m.To, All: true, Schedule: mirror.Kind, KeepLast: m.KeepLast, KeepSeconds: m.KeepSeconds, Lock: m.Lock}
		err := app.Precheck(ctx, c, func(ctx context.Context) error {
			return c.PutSchedule(ctx, like.Schedule, create.Kind, "0 0 * * *", like)
		})
		if err != nil {
			return fmt.Errorf("the mirror of %s: %w", m.From, err)
		}
	}
	return nil
}

func (p *protectionPlan) create(ctx context.Context, c app.Cluster) error {
	for _, s := range p.schedules {
		if s.kept {
			continue
		}
		if err := c.PutPausedSchedule(ctx, s.Name, s.Kind, s.Cron, s.Spec, s.Paused); err != nil {
			return fmt.Errorf("schedule %s: %w", s.Name, err)
		}
	}
	return nil
}

// start goes on after a failure, so that as much as possible is protected. The first backups create the
// folders that the mirrors need. The second ones upload next to nothing, and record that the schedules
// and mirrors run, in case this cluster is lost before their next run.
func (p *protectionPlan) start(ctx context.Context, a *app.App, c app.Cluster) error {
	failed := p.backUp(ctx, a, c, false)
	for _, s := range p.schedules {
		if s.runs {
			failed = errors.Join(failed, admin.PauseScheduleRoute.At(s.Name).Do(ctx, c, admin.Reason{Reason: ""}))
		}
	}
	for _, m := range p.mirrors {
		if _, err := c.CreateJob(ctx, "", mirror.Kind, &m); err != nil {
			failed = errors.Join(failed, fmt.Errorf("the mirror in %s: %w", m.To, err))
		}
	}
	if failed != nil {
		return failed
	}
	return p.backUp(ctx, a, c, true)
}

// backUp makes one run of each schedule of backups that is to run, or only of those that store settings.
func (p *protectionPlan) backUp(ctx context.Context, a *app.App, c app.Cluster, forSettings bool) (failed error) {
	for _, s := range p.schedules {
		if !s.runs || s.Kind != create.Kind || forSettings && !s.backup().All {
			continue
		}
		spec := s.backup()
		spec.KeepLast, spec.KeepSeconds = 0, 0 // a restore removes no backup
		j, err := c.CreateJob(ctx, "", s.Kind, &spec)
		if err == nil {
			j, err = a.FollowJob(ctx, c, j.ID)
		}
		if err == nil && j.Phase != "done" {
			err = fmt.Errorf("job %s %s: %s", j.ID, j.Phase, j.Why)
		}
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("schedule %s: %w", s.Name, err))
		}
	}
	return failed
}
