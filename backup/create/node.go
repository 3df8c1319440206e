package create

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/rows"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/pace"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
)

// Step is what a job asks of a node.
type Step string

// The steps. Each can be repeated.
const (
	StepLook  Step = "look"  // which checkpoints are here, and of what files
	StepStore Step = "store" // store these, or say how that gets on
	StepEnd   Step = "end"   // give up what is being stored, and remove the checkpoints
)

// Question is one step for some partitions of a cut.
type Question struct {
	Step           Step               `json:"step"`
	Job            string             `json:"job"` // its pin is in the folder
	Cut            string             `json:"cut"`
	Partitions     []keys.PartitionID `json:"partitions"`
	To             string             `json:"to,omitempty"`
	BytesPerSecond int64              `json:"bytes_per_second,omitempty"`
	AtSeconds      uint32             `json:"at_seconds,omitempty"` // of the digests
	// RenewOnly makes StepLook renew the leases without describing the checkpoints.
	RenewOnly bool `json:"renew_only,omitempty"`
	// DigestOptional lists partitions that StepStore may leave without a digest, if they have changed little.
	DigestOptional []keys.PartitionID `json:"digest_optional,omitempty"`
}

// Answer has one element for each partition that was asked for, in order.
type Answer struct {
	Parts []Part `json:"parts"`
}

// Part is what a node says of one partition.
type Part struct {
	Gone  bool   `json:"gone,omitempty"`  // there is no checkpoint here, and will be none
	Ready bool   `json:"ready,omitempty"` // its files are there
	Files []File `json:"files,omitempty"`
	// Epoch, Index, Term and HLC are where it stands; entries from RowsAt to there have changed no row.
	Epoch  uint32  `json:"epoch,omitempty"`
	Index  uint64  `json:"index,omitempty"`
	Term   uint64  `json:"term,omitempty"`
	HLC    uint64  `json:"hlc,omitempty"`
	RowsAt uint64  `json:"rows_at,omitempty"`
	Bytes  int64   `json:"bytes,omitempty"`  // that have found their place
	Error  string  `json:"error,omitempty"`  // of the last attempt to store it
	Beyond bool    `json:"beyond,omitempty"` // of trying again: it takes an operator
	Stored *Stored `json:"stored,omitempty"` // it is done
	// Timelines are those of its log up to Index.
	Timelines stream.Timelines `json:"timelines,omitzero"`
	// Started, in an answer to StepLook, means that this node is storing the partition or has stored it.
	Started bool `json:"started,omitempty"`
	// WorkBytes counts what the current attempt has sent or digested. Unlike Bytes, it also grows
	// within a file and after the last file.
	WorkBytes int64 `json:"work_bytes,omitempty"`
	// Retrying is the storage error that the current attempt is retrying.
	Retrying string `json:"retrying,omitempty"`
}

// File of a checkpoint.
type File struct {
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"`
}

// Stored is a partition that is in the folder.
type Stored struct {
	Partition manifest.Partition `json:"partition"`
	Uploaded  store.Uploaded     `json:"uploaded"`
}

// Checkpoint is a replica's state at the barrier of a cut.
type Checkpoint struct {
	Dir     string
	Ready   bool
	SweptTo uint32 // seconds since keys.EpochUnixSeconds
	RowsAt  uint64 // entries from here to Index have changed no row
	Index   uint64
	Term    uint64
	Epoch   uint32
	HLC     uint64
	// Timelines are those of the log up to Index.
	Timelines stream.Timelines
}

// timelineAt is manifest.Partition.Timeline for a log position.
func timelineAt(t stream.Timelines, index uint64) string {
	if id := t.At(index).ID; id != 0 {
		return id.String()
	}
	return ""
}

// Checkpoints are those that the replicas of this node keep.
type Checkpoints interface {
	Checkpoint(p keys.PartitionID, cut string) (Checkpoint, error)
	// Keep keeps it for so long from now.
	Keep(p keys.PartitionID, cut string, d time.Duration)
	Drop(p keys.PartitionID, cut string)
}

// NodeOptions configure a Node. Checkpoints and Open are required.
type NodeOptions struct {
	Checkpoints    Checkpoints
	Open           func(ctx context.Context, url string) (blob.Store, error) // a folder of remote files
	BytesPerSecond int64                                                     // that all backups together write from here, 0 = as fast as it goes
	Key            *store.Key                                                // encrypts the backups, nil does not
	// Limit replaces BytesPerSecond if it is not nil. Its rate may be changed at any time.
	Limit *rate.Limiter
	// Background is the share of the processors that reading and storing may take, unless a job says how fast it is to be. nil is no bound.
	Background *pace.Share
	Logger     *slog.Logger
	// Suspect, if set, is told of a partition whose checkpoint is damaged. It must not block.
	Suspect func(keys.PartitionID)
}

const (
	// forgottenAfter ends what no job has asked for: its coordinator is gone, and will begin again if it lives.
	forgottenAfter = time.Minute
	// burstsPerSecond is how finely a bounded rate is spread.
	burstsPerSecond = 8
	// After removing a checkpoint, a throttled node rests for a multiple of the time that it took.
	dropRestFactor, maxDropRest = 5, 250 * time.Millisecond
)

// Node does a node's part. Its methods are safe for concurrent use.
type Node struct {
	opts   NodeOptions
	limit  *rate.Limiter
	hashes store.Hashes

	mu    sync.Mutex         // guards what follows
	start func(func())       // a goroutine of Run, nil while that does not run
	jobs  map[string]*folder // by job
	tasks map[taskID]*task

	dropping sync.Mutex // held while a checkpoint is removed, and for a while after it; taken before mu
}

type taskID struct {
	job, cut  string
	partition keys.PartitionID
}

// task is a partition that is being stored.
type task struct {
	cancel context.CancelFunc
	asked  time.Time // last
	part   Part
	ended  bool
}

// forgotten reports whether the job has stopped asking for the task. A result lasts as long as its
// checkpoint, so that a new coordinator does not repeat hours of work.
func (t *task) forgotten() bool {
	if t.part.Stored != nil {
		return time.Since(t.asked) > keepFor
	}
	return time.Since(t.asked) > forgottenAfter
}

// folder is where the partitions of a job go.
type folder struct {
	mu     sync.Mutex // guards what follows; held while it is being opened
	files  blob.Store
	writer *store.Writer
}

// NewNode returns a Node. It stores nothing before Run.
func NewNode(opts NodeOptions) *Node {
	opts.Logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	limit := cmp.Or(opts.Limit, limiter(opts.BytesPerSecond))
	return &Node{opts: opts, limit: limit, jobs: map[string]*folder{}, tasks: map[taskID]*task{}}
}

func limiter(bytesPerSecond int64) *rate.Limiter {
	if bytesPerSecond == 0 {
		return nil
	}
	return rate.NewLimiter(rate.Limit(bytesPerSecond), int(max(1, bytesPerSecond/burstsPerSecond)))
}

// Run does what jobs ask for until ctx ends.
func (n *Node) Run(ctx context.Context) error {
	var g errgroup.Group
	g.Go(func() error {
		n.mu.Lock()
		n.start = func(fn func()) { g.Go(func() error { fn(); return nil }) }
		n.mu.Unlock()
		for {
			select {
			case <-ctx.Done():
				n.mu.Lock()
				n.start = nil
				n.mu.Unlock()
				n.give(func(taskID, *task) bool { return true })
				return nil
			case <-time.After(time.Second):
				n.give(func(_ taskID, t *task) bool { return t.forgotten() })
				n.closeFolders()
			}
		}
	})
	err := g.Wait()
	n.closeFolders()
	return err
}

// give up tasks.
func (n *Node) give(which func(taskID, *task) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, t := range n.tasks {
		if which(id, t) {
			t.cancel()
			delete(n.tasks, id)
		}
	}
}

// closeFolders closes those that no task uses.
func (n *Node) closeFolders() {
	n.mu.Lock()
	var unused []*folder
	for job, f := range n.jobs {
		used := false
		for id := range n.tasks {
			used = used || id.job == job
		}
		if !used {
			unused = append(unused, f)
			delete(n.jobs, job)
		}
	}
	n.mu.Unlock()
	for _, f := range unused {
		f.mu.Lock()
		if f.files != nil {
			if err := f.files.Close(); err != nil {
				n.opts.Logger.Info("cannot close the folder of a backup", "error", err)
			}
			f.files, f.writer = nil, nil
		}
		f.mu.Unlock()
	}
}

// Serve answers a job.
func (n *Node) Serve(_ context.Context, q *Question) (*Answer, error) {
	a := &Answer{Parts: make([]Part, len(q.Partitions))}
	for i, p := range q.Partitions {
		switch q.Step {
		case StepLook:
			if !q.RenewOnly {
				a.Parts[i] = n.look(p, q.Cut)
			}
			a.Parts[i].Started = n.renew(taskID{q.Job, q.Cut, p})
		case StepStore:
			a.Parts[i] = n.store(p, q)
		case StepEnd:
			n.give(func(id taskID, _ *task) bool { return id == taskID{q.Job, q.Cut, p} })
			n.drop(p, q.Cut)
		default:
			return nil, fmt.Errorf("unknown backup step %q: upgrade all nodes of this cluster to the same release", q.Step)
		}
	}
	return a, nil
}

// drop removes a checkpoint, soon: it has kept what compactions have replaced meanwhile, and to free all of that at once would hold up the node's syncs.
// One that a stop leaves behind goes when its time is over.
func (n *Node) drop(p keys.PartitionID, cut string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.start == nil {
		return
	}
	n.start(func() {
		n.dropping.Lock()
		defer n.dropping.Unlock()
		if !n.running() {
			return
		}
		began := time.Now()
		n.opts.Checkpoints.Drop(p, cut)
		if n.opts.Background.Bounded() {
			time.Sleep(min(dropRestFactor*time.Since(began), maxDropRest))
		}
	})
}

func (n *Node) running() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.start != nil
}

// renew extends the lease on a checkpoint and on the result of storing it. It reports whether this
// node has started to store it.
func (n *Node) renew(id taskID) (started bool) {
	n.opts.Checkpoints.Keep(id.partition, id.cut, keepFor)
	n.mu.Lock()
	defer n.mu.Unlock()
	t := n.tasks[id]
	if t != nil && t.part.Stored != nil {
		t.asked = time.Now()
	}
	return t != nil
}

func (n *Node) look(p keys.PartitionID, cut string) Part {
	c, err := n.opts.Checkpoints.Checkpoint(p, cut)
	if err != nil {
		return Part{Gone: true, Error: err.Error()}
	}
	part := Part{Ready: c.Ready, Epoch: c.Epoch, Index: c.Index, Term: c.Term, HLC: c.HLC, RowsAt: c.RowsAt, Timelines: c.Timelines}
	if !c.Ready {
		return part
	}
	entries, err := os.ReadDir(c.Dir)
	for _, e := range entries {
		info, infoErr := e.Info()
		err = errors.Join(err, infoErr)
		if infoErr == nil {
			part.Files = append(part.Files, File{Name: e.Name(), Bytes: info.Size()})
		}
	}
	if err != nil {
		return Part{Gone: true, Error: err.Error()}
	}
	return part
}

// store begins to store a partition, or says how far it is. What has failed is tried again with the next question.
func (n *Node) store(p keys.PartitionID, q *Question) Part {
	c, err := n.opts.Checkpoints.Checkpoint(p, q.Cut)
	if err != nil {
		return Part{Gone: true, Error: err.Error()}
	}
	n.opts.Checkpoints.Keep(p, q.Cut, keepFor)
	n.mu.Lock()
	defer n.mu.Unlock()
	id := taskID{q.Job, q.Cut, p}
	if t := n.tasks[id]; t != nil {
		t.asked = time.Now()
		if t.ended && t.part.Stored == nil {
			delete(n.tasks, id)
		}
		return t.part
	}
	if n.start == nil {
		return Part{Error: "this node is starting or stopping"}
	}
	to := n.jobs[q.Job]
	if to == nil {
		to = new(folder)
		n.jobs[q.Job] = to
	}
	ctx, cancel := context.WithCancel(context.Background())
	t := &task{cancel: cancel, asked: time.Now()}
	n.tasks[id] = t
	n.start(func() {
		defer cancel()
		stored, err := n.storeCheckpoint(ctx, to, c, q, p, reporter{&n.mu, &t.part})
		n.mu.Lock()
		defer n.mu.Unlock()
		t.ended, t.part.Stored = true, stored
		if err != nil {
			t.part.Error, t.part.Beyond = err.Error(), beyond(err)
		}
	})
	return t.part
}

// reporter updates the status of a running task.
type reporter struct {
	mu   *sync.Mutex // guards part
	part *Part
}

func (r reporter) placed(bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.part.Bytes += bytes
}

func (r reporter) worked(bytes int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.part.WorkBytes += bytes
}

func (r reporter) retrying(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.part.Retrying = ""
	if err != nil {
		r.part.Retrying = err.Error()
	}
}

// beyond says whether it is no use to try again.
func beyond(err error) bool {
	causes := []error{fs.ErrPermission, errors.ErrUnsupported, blob.ErrFull, store.ErrForeign, store.ErrNoPin, store.ErrNoStore}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// damaged reports whether the files of a checkpoint have caused err.
func damaged(err error) bool {
	causes := []error{damage.ErrTable, engine.ErrCorrupt, engine.ErrFailed, store.ErrDamaged}
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

func (n *Node) storeCheckpoint(ctx context.Context, to *folder, c Checkpoint, q *Question, p keys.PartitionID, report reporter) (*Stored, error) {
	ctx = blob.OnRetry(ctx, report.retrying)
	w, err := n.writer(ctx, to, q)
	if err != nil {
		return nil, err
	}
	share, atOnce := n.share(q), 0
	if share.Bounded() {
		atOnce = 1 // the share is the bound, and more files would only come together to the remote disks
	}
	out := &Stored{Partition: manifest.Partition{
		Index: p.Index, RaftIndex: c.Index, RaftTerm: c.Term, Epoch: c.Epoch, HLCMicros: c.HLC, SweptTo: c.SweptTo,
		Timeline: timelineAt(c.Timelines, c.Index), KeyID: n.opts.Key.ID(),
	}}
	upload := func(ctx context.Context) (err error) {
		out.Partition.Files, out.Uploaded, err = w.Upload(ctx, c.Dir, store.UploadOptions{
			Hashes: &n.hashes, Share: share, AtOnce: atOnce, Progress: report.placed, Sending: report.worked,
			Open: func(path string) (io.ReadCloser, error) { return damage.OpenChecked(engine.OSFS, path) },
		})
		return err
	}
	read := func(ctx context.Context, digest bool) error {
		out.Partition.Digest = manifest.Digest{AtSeconds: q.AtSeconds, Unknown: !digest}
		return describe(ctx, &out.Partition, c.Dir, share, report.worked)
	}
	if !slices.Contains(q.DigestOptional, p) {
		g, ctx := errgroup.WithContext(ctx) // the rows are read while files wait for the network
		g.Go(func() error { return upload(ctx) })
		g.Go(func() error { return read(ctx, true) })
		err = g.Wait()
	} else if err = upload(ctx); err == nil {
		err = read(ctx, worthDigest(out.Uploaded))
	}
	if err != nil {
		if n.opts.Suspect != nil && damaged(err) {
			n.opts.Suspect(p)
		}
		return nil, err
	}
	return out, nil
}

// share of the processors that a job may take: no bound where somebody has said how fast it is to be.
func (n *Node) share(q *Question) *pace.Share {
	if q.BytesPerSecond != 0 {
		return nil
	}
	return n.opts.Background
}

// cheapDigestBytes of unchanged files are read in any case, so that small tables keep their row counts.
const cheapDigestBytes = 1 << 20

// worthDigest reports whether reading all rows of a partition costs little beside its upload (D3).
func worthDigest(u store.Uploaded) bool {
	return u.Bytes-u.NewBytes <= max(u.NewBytes, cheapDigestBytes)
}

// describe fills in what the manifest says of the rows in a checkpoint. It completes p.Digest, unless that is Unknown.
func describe(ctx context.Context, p *manifest.Partition, dir string, share *pace.Share, progress func(int64)) error {
	r, err := rows.Open(dir)
	if err != nil {
		return err
	}
	defer r.Close()
	p.ForeignRows = r.HasForeignRows()
	if !p.Digest.Unknown {
		p.Digest, err = r.DigestWithProgress(ctx, p.Digest.AtSeconds, share, progress)
	}
	return err
}

// writer opens the folder of a job, once for all of its partitions.
func (n *Node) writer(ctx context.Context, to *folder, q *Question) (*store.Writer, error) {
	to.mu.Lock()
	defer to.mu.Unlock()
	if to.writer != nil {
		return to.writer, nil
	}
	files, err := n.opts.Open(ctx, q.To)
	if err != nil {
		return nil, err
	}
	limit := cmp.Or(limiter(q.BytesPerSecond), n.limit)
	files = blob.Metered(files, blob.Meter{WriteLimit: limit, Rest: n.share(q).Rest})
	s, err := store.Open(ctx, files)
	if err == nil {
		to.writer, err = s.WithKey(n.opts.Key).Writer(ctx, q.Job)
	}
	if err != nil {
		return nil, errors.Join(err, files.Close())
	}
	to.files = files
	return to.writer, nil
}
