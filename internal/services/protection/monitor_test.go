package protection

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/backuptest"
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var must = testenv.Must

const remoteURL = "hdfs://namenode:8020/backups"

// links is a control plane that has only links.
type links []admin.Link

func (l links) Links(context.Context) ([]admin.Link, error) { return l, nil }

func (l links) Link(_ context.Context, name string) (admin.Link, error) {
	return l[slices.IndexFunc(l, func(k admin.Link) bool { return k.Name == name })], nil
}

// world is a cluster with the table users, a linked cluster, and one folder.
type world struct {
	links
	t         *testing.T
	uuid      string
	tables    []admin.Table
	streams   []admin.Stream
	schedules []admin.Schedule
	jobs      []admin.Job
	feeds     []admin.Feed
	verified  map[string]time.Time
	known     restore.Known
	expected  string // the identity of the schedules' folder

	notes storedNotes

	far    links
	farErr error

	url, dir string
	written  time.Time
	openErr  error
	reads    atomic.Int64 // of files in the folder
}

func newWorld(t *testing.T) *world {
	return &world{
		t: t, uuid: backuptest.Owner.UUID, url: remoteURL, dir: t.TempDir(),
		tables: []admin.Table{{ID: 1, Name: "users", Status: "available", Created: time.Now().Add(-time.Hour)}},
	}
}

func (w *world) Info(context.Context) (admin.Info, error) {
	return admin.Info{Name: "paris", UUID: w.uuid, Metas: []admin.Meta{{Client: "paris:1"}}}, nil
}
func (w *world) Tables(context.Context, bool) ([]admin.Table, error) {
	return slices.Clone(w.tables), nil
}
func (w *world) Remotes(context.Context) ([]admin.Remote, error) {
	return []admin.Remote{{Name: "rome", Meta: []string{"rome:1"}}}, nil
}
func (w *world) Feeds(context.Context) ([]admin.Feed, error)         { return w.feeds, nil }
func (w *world) Streams(context.Context) ([]admin.Stream, error)     { return w.streams, nil }
func (w *world) Schedules(context.Context) ([]admin.Schedule, error) { return w.schedules, nil }
func (w *world) Jobs(context.Context) ([]admin.Job, error)           { return w.jobs, nil }

type countedStore struct {
	blob.Store
	reads *atomic.Int64
}

func (c countedStore) Open(ctx context.Context, name string, offset, bytes int64) (io.ReadCloser, error) {
	c.reads.Add(1)
	return c.Store.Open(ctx, name, offset, bytes)
}

func (w *world) open(context.Context, string) (blob.Store, error) {
	if _, err := os.Stat(w.dir); err != nil || w.openErr != nil {
		return nil, errors.Join(err, w.openErr)
	}
	files, err := local.Open(w.dir)
	return countedStore{files, &w.reads}, err
}

func (w *world) monitor() *Monitor {
	m := New(Options{
		Control: func() Control { return w }, Open: w.open, Notes: &w.notes,
		Dial:  func(admin.Remote) (Peer, error) { return w.far, w.farErr },
		Known: func() restore.Known { return w.known }, Scheduled: func(string) string { return w.expected },
		Verified: func() map[string]time.Time { return w.verified },
		BackupFolders: func() map[string]time.Time {
			if w.written.IsZero() {
				return nil
			}
			return map[string]time.Time{w.url: w.written}
		},
	})
	var running sync.WaitGroup
	running.Go(func() { m.Run(w.t.Context()) })
	w.t.Cleanup(running.Wait)
	return m
}

// ask returns the first answer for which the folder has been read.
func (w *world) ask(m *Monitor) admin.Protection {
	for {
		p, err := m.Protection(w.t.Context())
		must(w.t, err)
		if len(p.Folders) == 0 || p.Folders[0].State != admin.FolderReading {
			return p
		}
	}
}

func (w *world) store() *store.Store {
	files, err := local.Open(w.dir)
	must(w.t, err)
	w.t.Cleanup(func() { _ = files.Close() })
	s, err := store.Create(w.t.Context(), files, backuptest.Owner)
	must(w.t, err)
	return s
}

// backUp stores a backup of table 1, with rows that are too large to stay in the manifest.
func (w *world) backUp() *manifest.Manifest {
	w.written = time.Now()
	rows := backuptest.Rows(uint64(w.written.UnixNano()), 200, 500)
	return backuptest.Make(w.t, w.store(), backuptest.Table{Name: "users", Partitions: 1, Rows: rows})
}

func (w *world) remove(name string) { must(w.t, os.RemoveAll(filepath.Join(w.dir, name))) }

// scheduled takes a backup as a schedule does.
func (w *world) scheduled() *manifest.Manifest {
	spec, _ := json.Marshal(create.Spec{To: w.url, All: true, Schedule: "nightly"})
	w.schedules = []admin.Schedule{{Name: "nightly", Kind: create.Kind, Spec: spec, GoodUnix: time.Now().Unix()}}
	return w.backUp()
}

func side(state string, lag time.Duration) *admin.LinkSide {
	return &admin.LinkSide{
		State:   state,
		States:  map[string]int{state: 2},
		Reached: time.Now().Add(-lag),
		Worst:   &admin.LinkReport{State: state},
	}
}

// link has rome receive the table, in a state and with a lag.
func (w *world) link(state string, lag time.Duration) {
	w.links = links{{
		LinkPart: admin.LinkPart{Name: "l", Table: "users", Remote: "rome", Stream: &admin.LinkStream{}},
		TableID:  1, Out: side(admin.LinkRunning, 0),
	}}
	w.far = links{
		{
			LinkPart: admin.LinkPart{
				Name:     "l",
				Table:    "users",
				Remote:   "paris",
				Inbound:  &admin.LinkInbound{},
				ReadOnly: "target",
			},
			TableID: 1,
			In:      side(state, lag),
		},
	}
}

// receive makes the table the target of a link from rome.
func (w *world) receive(state string) {
	w.link(state, time.Second)
	w.links, w.far = w.far, w.links
	w.links[0].Remote, w.far[0].Remote, w.tables[0].ReadOnly = "rome", "paris", "target"
}

func (w *world) archive(state string) {
	w.streams = []admin.Stream{{TableID: 1, LinkStream: admin.LinkStream{Name: "archive/" + w.url}, Out: *side(state, 0)}}
}

func TestVerdicts(t *testing.T) {
	for _, c := range []struct {
		name             string
		arrange          func(*world)
		status, survivor string
		problem          string // a part of one
	}{
		{"nothing", func(*world) {}, admin.Unprotected, "", "no backup"},
		{"a schedule", func(w *world) { w.scheduled() }, admin.Protected, admin.CopyBackup, ""},
		{"a one-off backup, whose job is forgotten", func(w *world) { w.backUp() }, admin.AtRisk, admin.CopyBackup, "no schedule"},
		{"a backup by an earlier release", func(w *world) {
			w.scheduled()
			w.jobs = []admin.Job{{Kind: create.Kind, Phase: "done", Spec: w.schedules[0].Spec}}
			w.written, w.schedules = time.Time{}, nil
		}, admin.AtRisk, admin.CopyBackup, "no schedule"},
		{"a local folder", func(w *world) { w.url = "file:///b"; w.scheduled() }, admin.LocalOnly, "", "lost with this site"},
		{"HDFS on loopback", func(w *world) { w.url = "hdfs://127.0.0.1:1/b"; w.scheduled() }, admin.LocalOnly, "", "lost with"},
		{"a paused schedule", func(w *world) { w.scheduled(); w.schedules[0].Paused = "move" }, admin.AtRisk, admin.CopyBackup, "paused"},
		{"a failing schedule", func(w *world) {
			w.scheduled()
			w.jobs = []admin.Job{{Kind: create.Kind, Phase: "failed", Why: "quota", Spec: w.schedules[0].Spec, CreateUnix: time.Now().Unix() + 9}}
		}, admin.AtRisk, admin.CopyBackup, "quota"},
		{"an overdue schedule", func(w *world) {
			m := w.scheduled()
			w.remove("backups/" + string(m.ID) + ".json")
			w.commit(m, time.Now().Add(-3*time.Hour), func(*manifest.Table) {})
			w.tables[0].Created = time.Now().Add(-4 * time.Hour)
			s := &w.schedules[0]
			s.Cron, s.DoneUnix, s.GoodUnix = "0 * * * *", time.Now().Add(-2*time.Hour).Unix(), 0
			w.jobs = []admin.Job{{ID: "slow", Kind: create.Kind, Phase: "running", Spec: s.Spec}}
		}, admin.AtRisk, admin.CopyBackup, "because job slow is still running"},
		{"an objective that is met", func(w *world) {
			w.scheduled()
			w.tables[0].Envs = map[string]string{"recovery_point_objective": "1h"}
		}, admin.Protected, admin.CopyBackup, ""},
		{"an objective that is missed", func(w *world) {
			w.link(admin.LinkRunning, 20*time.Second)
			w.tables[0].Envs = map[string]string{"recovery_point_objective": "10s"}
		}, admin.AtRisk, admin.CopyLink, "objective of 10s"},
		{"an objective, and a backup that a fast clock has dated ahead", func(w *world) {
			m := w.scheduled()
			w.remove("backups/" + string(m.ID) + ".json")
			w.remove("manifest-copies")
			m.CompletedUnixMs = time.Now().Add(-10 * time.Minute).UnixMilli()
			w.commit(m, time.Now().Add(time.Hour), func(*manifest.Table) {})
			w.schedules[0].GoodUnix, w.tables[0].Envs = 0, map[string]string{"recovery_point_objective": "5m"}
		}, admin.AtRisk, admin.CopyBackup, "objective of 5m"},
		{"the newest backup was removed", func(w *world) {
			w.scheduled()
			w.schedules[0].GoodUnix += 3600
		}, admin.AtRisk, admin.CopyBackup, "is not in"},
		{"all backups were removed", func(w *world) { w.scheduled(); w.remove("backups") }, admin.Unprotected, "", "has no backup of this table"},
		{"the folder was deleted", func(w *world) { w.scheduled(); w.remove("") }, admin.Unprotected, "", "does not exist"},
		{"its data was deleted", func(w *world) { w.scheduled(); w.remove("objects") }, admin.Unprotected, "", "cannot be restored"},
		{"it is another cluster's", func(w *world) { w.scheduled(); w.uuid = "other" }, admin.Unprotected, "", "belongs to cluster"},
		{"it is unreachable", func(w *world) { w.scheduled(); w.openErr = blob.ErrUnavailable }, admin.ProtectionUnknown, "", remoteURL},
		{"verify found damage", func(w *world) {
			w.scheduled()
			for f := range w.backUp().Files {
				must(w.t, w.store().NoteDamaged(w.t.Context(), w.store().Problem(f, "wrong hash")))
			}
		}, admin.AtRisk, admin.CopyBackup, "was found damaged"},
		{"a restore test failed", func(w *world) {
			w.scheduled()
			data := []byte(`{"failed": ["table users2: no space", "table users: digests differ"]}`)
			w.jobs = []admin.Job{{Kind: "rehearsal", Phase: "failed", EndUnix: time.Now().Unix(), Data: data}}
		}, admin.AtRisk, admin.CopyBackup, "failed: digests differ"},
		{"the table was recreated", func(w *world) { w.backUp(); w.tables[0].ID = 2 }, admin.Unprotected, "", "earlier table"},
		{"the table was renamed", func(w *world) { w.scheduled(); w.tables[0].Name = "people" }, admin.Protected, admin.CopyBackup, ""},
		{"an archive without a backup", func(w *world) { w.store(); w.archive(admin.LinkRunning) }, admin.Unprotected, "", "no base backup"},
		{"a failing archive", func(w *world) { w.backUp(); w.archive("failing") }, admin.AtRisk, admin.CopyBackup, "failing"},
		{"the archive's log was deleted", func(w *world) {
			w.backUp()
			w.archive(admin.LinkRunning)
			w.streams[0].Out.Reached = time.Now().Add(time.Hour)
		}, admin.AtRisk, admin.CopyBackup, "gap"},

		{"a link", func(w *world) { w.link(admin.LinkRunning, time.Second) }, admin.Protected, admin.CopyLink, ""},
		{"a broken link", func(w *world) { w.link("source-unreachable", time.Minute) }, admin.AtRisk, admin.CopyLink, "source-unreachable"},
		{"a broken link and a newer backup", func(w *world) { w.link("gap", time.Minute); w.scheduled() }, admin.AtRisk, admin.CopyBackup, "gap"},
		{"an initial sync", func(w *world) { w.link("seeding", 0) }, admin.Unprotected, "", "seeding"},
		{"a copy from before the table", func(w *world) { w.link("silent", 2*time.Hour) }, admin.ProtectionUnknown, "", "silent"},
		{"a filtered link", func(w *world) {
			w.link(admin.LinkRunning, 0)
			w.links[0].Stream.Carries = "eu-"
		}, admin.Unprotected, "", "only some"},
		{"the target is down", func(w *world) {
			w.link(admin.LinkRunning, 0)
			w.farErr = admin.ErrUnreachable
		}, admin.ProtectionUnknown, "", "cluster rome cannot be read"},
		{"the target lacks the link", func(w *world) { w.link(admin.LinkRunning, 0); w.far = nil }, admin.ProtectionUnknown, "", "missing at one end"},
		{"the target's link is with a third cluster", func(w *world) {
			w.link(admin.LinkRunning, 0)
			w.far[0].Remote = "oslo"
		}, admin.ProtectionUnknown, "", "no link l with paris"},
		{"the target has taken over", func(w *world) {
			w.link(admin.LinkRunning, 0)
			w.far[0].GivenUp, w.far[0].Turn = "lost", admin.TurnServing
		}, admin.ProtectionUnknown, "", "failed over"},
		{"the target has forgotten that it took over", func(w *world) {
			w.link(admin.LinkRunning, 0)
			near, far := &w.links[0], &w.far[0]
			near.Inbound, near.In, far.Stream, far.Out = far.Inbound, side("paused", 0), near.Stream, near.Out
			near.AwaitsFailback, near.Turn = true, admin.TurnGone
		}, admin.AtRisk, admin.CopyLink, "has lost its state"},
		{"a cluster that was fenced off accepts writes", func(w *world) {
			w.link(admin.LinkRunning, 0)
			near, far := &w.links[0], &w.far[0]
			near.Inbound, near.In, far.Stream, far.Out = far.Inbound, side("paused", 0), near.Stream, near.Out
			near.GivenUp, far.ReadOnly = "lost", ""
		}, admin.AtRisk, admin.CopyLink, "accepts writes too"},
		{"a read-only copy", func(w *world) { w.receive(admin.LinkRunning) }, admin.Protected, admin.CopySource, ""},
		{"a copy of a source that lost rows", func(w *world) { w.receive("diverged") }, admin.ProtectionUnknown, "", "diverged"},
		{"a copy of a source that was rebuilt", func(w *world) {
			w.receive("source-unreachable")
			w.far[0].Created = time.Now()
		}, admin.ProtectionUnknown, "", "source-unreachable"},
		{"a target that clients write to", func(w *world) {
			w.receive(admin.LinkRunning)
			w.links[0].ReadOnly, w.tables[0].ReadOnly = "", ""
		}, admin.Unprotected, "", "only receives"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			c.arrange(w)
			got := w.ask(w.monitor()).Tables[0]
			for _, p := range got.Problems {
				named := strings.Contains(p.Fix, " --meta ") || strings.Contains(p.Fix, "-f FILE --all") // the file does
				if strings.HasPrefix(p.Fix, "pegasus ") && !named {
					t.Errorf("the fix names no cluster: %s", p.Fix)
				}
				if strings.Count(p.What, "objects/") > 1 {
					t.Errorf("the object is named twice: %s", p.What)
				}
			}
			survivor := ""
			if got.Survivor != nil {
				survivor = got.Survivor.Kind
			}
			named := slices.ContainsFunc(
				got.Problems,
				func(p admin.Problem) bool { return strings.Contains(p.What, c.problem) },
			)
			if got.Status != c.status || survivor != c.survivor || named != (c.problem != "") {
				t.Errorf(
					"%s, surviving by %q, with %+v; want %s, %q, %q",
					got.Status,
					survivor,
					got.Problems,
					c.status,
					c.survivor,
					c.problem,
				)
			}
		})
	}
}

func TestLossIsCountedFromWhatTheTargetHasApplied(t *testing.T) {
	w := newWorld(t)
	w.link("source-unreachable", 10*time.Minute) // Kafka has everything
	if age := w.ask(w.monitor()).Tables[0].Survivor.AgeMS; age < 600_000 {
		t.Errorf("the loss is %d ms", age)
	}
}

func TestFeedIsShownButProtectsNothing(t *testing.T) {
	w := newWorld(t)
	w.feeds = []admin.Feed{{FeedPart: admin.FeedPart{Name: "f", Table: "users"}, TableID: 1, Out: *side("stopped", 0), ResyncLoss: "some are lost"}}
	p := w.ask(w.monitor())
	if len(p.Flows) != 1 || p.Flows[0].Fix != "pegasus link resync f --yes --meta paris:1" || p.Tables[0].Status != admin.Unprotected {
		t.Errorf("got %+v", p)
	}
}

func TestProposedScheduleReplacesNone(t *testing.T) {
	w := newWorld(t)
	w.backUp()
	w.schedules = []admin.Schedule{{Name: "daily-table1-backup"}}
	if fix := w.ask(w.monitor()).Tables[0].Problems[0].Fix; !strings.Contains(fix, "set daily-table1-backup2 ") {
		t.Error(fix)
	}
}

func TestRestoreTestsBelongToOneTable(t *testing.T) {
	w := newWorld(t)
	w.backUp()
	w.verified = map[string]time.Time{"users": time.Now()}
	if w.ask(w.monitor()).Tables[0].Verified.IsZero() {
		t.Error("the test is not shown")
	}
	// Table 2 is swapped in, and backed up after the test of table 1.
	w.tables[0].ID = 2
	later := w.backUp()
	w.remove("backups/" + string(later.ID) + ".json")
	w.commit(later, time.Now().Add(time.Minute), func(t *manifest.Table) { t.ID = 2 })
	if got := w.ask(w.monitor()).Tables[0]; got.Restorable == nil || !got.Verified.IsZero() {
		t.Errorf("got %+v", got)
	}
}

// commit stores a changed copy of a backup.
func (w *world) commit(m *manifest.Manifest, at time.Time, change func(*manifest.Table)) {
	m = m.Clone()
	m.ID, m.CutMicros = manifest.NewID(at.UnixMicro()), at.UnixMicro()
	change(&m.Tables[0])
	data, err := manifest.Encode(m)
	must(w.t, err)
	must(w.t, os.WriteFile(filepath.Join(w.dir, "backups", string(m.ID)+".json"), data, 0o600))
}

// Many callers cost one reading of each manifest, and still notice that backups are removed.
//
//suite:norace
func TestManyBackupsAreReadOnce(t *testing.T) {
	const backups = maxLaneBackups + 5
	w := newWorld(t)
	newest := w.scheduled()
	for i := 1; i < backups; i++ {
		w.commit(newest, time.Now().Add(-time.Duration(i)*time.Hour), func(*manifest.Table) {})
	}
	m := w.monitor()
	var callers sync.WaitGroup
	for range 20 {
		callers.Go(func() { w.ask(m) })
	}
	callers.Wait()
	timeline, err := m.Timeline(t.Context(), "users")
	must(t, err)
	if lane := timeline.Lanes[0]; len(lane.Backups) != maxLaneBackups || lane.Omitted != 5 {
		t.Errorf("the lane has %d backups and omits %d", len(lane.Backups), lane.Omitted)
	}
	w.remove("backups/" + string(newest.ID) + ".json")
	w.written = w.written.Add(time.Second) // instead of waiting for the pause after the long first reading
	for !w.ask(m).Tables[0].Restorable.Reaches.Before(newest.ID.Time()) {
		time.Sleep(10 * time.Millisecond)
	}
	if reads := w.reads.Load(); reads > backups+20 {
		t.Errorf("%d files were read for %d backups", reads, backups)
	}
}

func TestTimelineFollowsNamesAndTables(t *testing.T) {
	w := newWorld(t)
	first := w.backUp()
	w.commit(first, time.Now(), func(t *manifest.Table) { t.ID, t.Name = 2, "staging" })
	w.commit(first, time.Now(), func(t *manifest.Table) { t.ID, t.Name = 3, "unrelated" })
	w.tables = []admin.Table{
		{ID: 2, Name: "users", Status: "available"},
		{ID: 4, Name: "users_restored", Status: "available"},
	}
	m := w.monitor()
	w.ask(m)
	timeline, err := m.Timeline(t.Context(), "users")
	must(t, err)
	if len(timeline.Lanes) != 2 {
		t.Fatalf("got %+v", timeline.Lanes)
	}
	want := "pegasus restore start --meta paris:1 --from " + remoteURL + " --source staging --table users_restored2 --wait"
	if own, former := timeline.Lanes[0], timeline.Lanes[1]; own.Former || own.Command != want || !former.Former ||
		former.TableID != 1 {
		t.Errorf("got %+v", timeline.Lanes)
	}
}

func TestTimelineMarksDamage(t *testing.T) {
	w := newWorld(t)
	w.backUp()
	w.remove("objects")
	m := w.monitor()
	w.ask(m)
	timeline, err := m.Timeline(t.Context(), "users")
	must(t, err)
	if got := timeline.Lanes[0].Backups[0]; got.Damage == "" {
		t.Errorf("got %+v", got)
	}
}

func TestCommandSurvivesTheShell(t *testing.T) {
	args := []string{"plain", "", "a b", "it's", `"$HOME"`, "`false`", "*", "~", "a\nb", `\`, "a;b", "#", "é"}
	out, err := exec.Command("sh", "-c", `pegasus() { printf '%s\0' "$@"; }; `+command(args...)).Output()
	must(t, err)
	if got := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00"); !slices.Equal(got, args) {
		t.Errorf("got %q", got)
	}
}

func TestScheduleWithoutItsFolderPrintsTheDecision(t *testing.T) {
	w := newWorld(t)
	w.scheduled()
	w.jobs = []admin.Job{{
		Kind: create.Kind, Phase: "failed", Why: store.ErrNotMounted.Error(), Spec: w.schedules[0].Spec, CreateUnix: time.Now().Unix() + 9,
	}}
	if said, err := json.Marshal(w.ask(w.monitor())); err != nil || !strings.Contains(string(said), " --new-folder") {
		t.Errorf("%s, %v", said, err)
	}
}

// A backup by hand into an empty mount point does not make the schedule work again.
func TestScheduleKnowsItsFolder(t *testing.T) {
	for _, other := range []string{"uuid/1", create.UsedFolder} {
		w := newWorld(t)
		made := w.scheduled()
		w.remove("backups/" + string(made.ID) + ".json")
		made.Schedule = ""
		data, err := manifest.Encode(made)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(w.dir, "backups", string(made.ID)+".json"), data, 0o600))
		m := w.monitor()
		w.expected = other
		if got := w.ask(m).Tables[0]; got.Status != admin.AtRisk || !strings.Contains(got.Problems[0].What, "mount that again") {
			t.Errorf("in place of %s: %+v", other, got)
		}
		w.expected = w.store().Identity()
		if got := w.ask(m).Tables[0]; got.Status != admin.Protected {
			t.Errorf("in its own folder: %+v", got)
		}
	}
}

func TestMissingReportsMakeItUnknown(t *testing.T) {
	w := newWorld(t)
	w.scheduled()
	w.known.Live = func(int32) (archive.Live, []int32) { return nil, []int32{3} }
	m := w.monitor()
	if r := w.ask(m).Tables[0].Recoverable[0]; r.State != admin.RecoverableUnknown || !strings.Contains(r.Why, "partition 3") || r.Until.IsZero() {
		t.Errorf("before the report: %+v", r)
	}
	w.known = restore.Known{KeysUnknown: "it is old"} // no key is needed
	if r := w.ask(m).Tables[0].Recoverable[0]; r.State != admin.RecoverableOK {
		t.Errorf("after it: %+v", r)
	}
}

func TestScheduleThatHasNotRunNeedsNoMount(t *testing.T) {
	w := newWorld(t)
	spec, _ := json.Marshal(create.Spec{To: w.url, All: true, Schedule: "nightly"})
	w.schedules = []admin.Schedule{{Name: "nightly", Kind: create.Kind, Spec: spec}}
	w.remove("")
	said := func() string {
		text, err := json.Marshal(w.ask(w.monitor()).Tables[0].Problems)
		must(t, err)
		return string(text)
	}
	if got := said(); strings.Contains(got, "mount") || !strings.Contains(got, "has not made its first backup") {
		t.Errorf("before the first run: %s", got)
	}
	w.schedules[0].GoodUnix = time.Now().Unix()
	if got := said(); !strings.Contains(got, "mount it again") {
		t.Errorf("after a run: %s", got)
	}
}
