package protection

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// Peer is the control plane of a linked cluster.
type Peer interface {
	Links(ctx context.Context) ([]admin.Link, error)
	Link(ctx context.Context, name string) (admin.Link, error)
}

// Control is this cluster's control plane.
type Control interface {
	Peer
	Info(ctx context.Context) (admin.Info, error)
	Tables(ctx context.Context, dropped bool) ([]admin.Table, error)
	Remotes(ctx context.Context) ([]admin.Remote, error)
	Feeds(ctx context.Context) ([]admin.Feed, error)
	Streams(ctx context.Context) ([]admin.Stream, error)
	Schedules(ctx context.Context) ([]admin.Schedule, error)
	Jobs(ctx context.Context) ([]admin.Job, error)
}

// Notes is the control plane's record of backup folders.
type Notes interface {
	FolderNotes() (_ retention.Notes, leads bool)
	ChangeFolderNotes(ctx context.Context, change func(*retention.Notes)) error
}

// Options are a Monitor's sources of facts. They are required unless their comments say otherwise.
type Options struct {
	Control func() Control
	Notes   Notes
	// Dial returns a linked cluster. Its calls must time out within a few seconds.
	Dial func(admin.Remote) (Peer, error)
	// Open opens a folder, and fails with fs.ErrNotExist if there is none.
	Open func(ctx context.Context, url string) (blob.Store, error)
	// BackupFolders says when folders last got a backup, and Verified when table names last passed a
	// restore test.
	BackupFolders, Verified func() map[string]time.Time
	// VerifiedOthers is Verified for backups that are not of the live table of their name. It may be nil.
	VerifiedOthers func() map[string]time.Time
	// Remembered returns admin.BackupFolder.Identity. It may be nil.
	Remembered func(url string) string
	// Scheduled is create.Worker.Expected.
	Scheduled func(url string) string
	// Known returns the live histories and the nodes' keys.
	Known func() restore.Known
	// S3Endpoint returns the URL of the server behind an s3:// folder, or "" for Amazon S3.
	S3Endpoint func(ctx context.Context, url string) (string, error)
	// ClusterCuts says why a folder gets no usable cuts of all tables. It may be nil.
	ClusterCuts func(url string) error
	// Survival judges the tables by their voters. It may be nil.
	Survival func() map[int32]spread.Survival
	// Key is this node's, nil for none.
	Key *store.Key
}

// Monitor answers while its Run runs. It is safe for concurrent use.
type Monitor struct {
	opts      Options
	tasks     chan task
	folders   cache[string, folderState] // by URL
	timelines cache[timelineKey, timelineState]
	peers     cache[string, reading[peerLinks]] // by cluster name
	measured  atomic.Pointer[measured]
	broken    atomic.Pointer[map[string]brokenLogs] // by URL
}

// New returns a monitor that has read nothing yet.
func New(opts Options) *Monitor { return &Monitor{opts: opts, tasks: make(chan task)} }

// Run carries out the reads that callers ask for, until ctx ends and they have stopped.
func (m *Monitor) Run(ctx context.Context) {
	var reads sync.WaitGroup
	defer reads.Wait()
	tidy := time.NewTicker(idleFor)
	defer tidy.Stop()
	for {
		select {
		case read := <-m.tasks:
			reads.Go(func() { read(ctx) })
		case <-tidy.C:
			m.folders.dropIdle()
			m.timelines.dropIdle()
			m.peers.dropIdle()
		case <-ctx.Done():
			return
		}
	}
}

// facts are what the verdicts rest on.
type facts struct {
	now       time.Time
	fresh     time.Time // earlier readings of folders are repeated
	info      admin.Info
	tables    []admin.Table
	streams   []admin.Stream
	schedules []admin.Schedule
	jobs      []admin.Job
	verified  map[string]time.Time
	others    map[string]time.Time // Options.VerifiedOthers
	known     restore.Known
	survival  map[int32]spread.Survival
	folders   []folder
	flows     []*linkverdict.Direction
}

// describe collects the control plane's own facts, but for those of links.
func (m *Monitor) describe(ctx context.Context, c Control) (*facts, error) {
	f := &facts{verified: m.opts.Verified()}
	if m.opts.VerifiedOthers != nil {
		f.others = m.opts.VerifiedOthers()
	}
	if m.opts.Known != nil {
		f.known = m.opts.Known()
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() (err error) { f.info, err = c.Info(ctx); return err })
	g.Go(func() (err error) { f.tables, err = c.Tables(ctx, false); return err })
	g.Go(func() (err error) { f.streams, err = c.Streams(ctx); return err })
	g.Go(func() (err error) { f.schedules, err = c.Schedules(ctx); return err })
	g.Go(func() (err error) { f.jobs, err = c.Jobs(ctx); return err })
	err := g.Wait()
	// Tables that are still being filled, such as those of restore tests, have nothing to lose.
	f.tables = slices.DeleteFunc(f.tables, func(t admin.Table) bool { return t.Status != "available" })
	f.known.Incarnations = map[int32]archive.Incarnation{}
	for _, t := range f.tables {
		f.known.Incarnations[t.ID] = archive.LiveIncarnation(f.info.Created.Unix(), t.Created.Unix())
	}
	return f, err
}

// Protection judges every table. A folder or a linked cluster that does not answer is part of the
// result; an error is one of this cluster's control plane.
func (m *Monitor) Protection(ctx context.Context) (admin.Protection, error) {
	return m.protection(ctx, time.Time{})
}

// FreshProtection is Protection with folders that are read anew, if they answer in time.
func (m *Monitor) FreshProtection(ctx context.Context) (admin.Protection, error) {
	return m.protection(ctx, time.Now())
}

func (m *Monitor) protection(ctx context.Context, fresh time.Time) (admin.Protection, error) {
	c := m.opts.Control()
	f, err := m.describe(ctx, c)
	if err != nil {
		return admin.Protection{}, err
	}
	f.fresh = fresh
	var folders sync.WaitGroup
	folders.Go(func() { f.folders = m.readFolders(ctx, f) })
	f.flows, err = m.readFlows(ctx, c, f.info)
	folders.Wait()
	if err != nil {
		return admin.Protection{}, err
	}
	f.now = time.Now().UTC()
	if m.opts.Survival != nil {
		f.survival = m.opts.Survival()
	}
	m.broken.Store(f.brokenLogs())
	p := f.report()
	notes, _ := m.opts.Notes.FolderNotes()
	p.KnownFolders = slices.AppendSeq(slices.Clone(notes.OtherFolders), maps.Keys(m.opts.BackupFolders()))
	slices.Sort(p.KnownFolders)
	p.KnownFolders = slices.Compact(p.KnownFolders)
	return p, nil
}

// bySeverity orders the statuses, worst first.
var bySeverity = []string{admin.Unprotected, admin.LocalOnly, admin.ProtectionUnknown, admin.AtRisk, admin.Protected}

func (f *facts) report() admin.Protection {
	p := admin.Protection{
		Cluster: f.info.Name, At: f.now,
		Tables: []admin.TableProtection{}, Flows: []admin.Flow{}, Folders: []admin.BackupFolder{},
	}
	plans := f.backupPlans()
	for _, t := range f.tables {
		p.Tables = append(p.Tables, f.judge(t, plans))
	}
	slices.SortFunc(p.Tables, func(a, b admin.TableProtection) int {
		return cmp.Or(
			slices.Index(bySeverity, a.Status)-slices.Index(bySeverity, b.Status),
			strings.Compare(a.Table, b.Table),
		)
	})
	for _, d := range f.flows {
		p.Flows = append(p.Flows, flowOf(wordingOf(f.info), d))
	}
	for i := range f.folders {
		d := &f.folders[i]
		d.Findings = f.judgeFolder(d, plans)
		p.Folders = append(p.Folders, d.BackupFolder)
	}
	return p
}

func metasOf(info admin.Info) (addrs []string) {
	for _, m := range info.Metas {
		addrs = append(addrs, m.Client)
	}
	return addrs
}
