package create

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/checkpoint"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// Cluster is what a job needs of the cluster.
type Cluster interface {
	// Tables describes the cluster and these of its tables, sorted by name; all that clients may use, for none.
	Tables(names []string) (manifest.Cluster, []Table, error)
	// Settings are those of the whole cluster.
	Settings(ctx context.Context) (Settings, error)
	// Leaders reaches those of the partitions, for the cut.
	Leaders() checkpoint.Leaders
	// Ask has a node do Node.Serve.
	Ask(ctx context.Context, node keys.NodeID, q *Question) (*Answer, error)
}

// Worker does the jobs of the kind Kind.
type Worker struct {
	Cluster Cluster
	Open    func(ctx context.Context, url string) (blob.Store, error)
	// Patience is how long a node may not answer before another one stores its partitions. One that was restarted has lost its checkpoints.
	Patience time.Duration
	// Key encrypts the backups, nil does not.
	Key *store.Key
	// Stored, if set, is told the folder of each completed backup.
	Stored func(ctx context.Context, url string) error
	// Identified, if set, is also told that folder's store.Store.Identity. Expected returns the one
	// that a schedule's folder must have, UsedFolder, or "" for any.
	Identified func(ctx context.Context, url, identity string) error
	Expected   func(url string) string
	// Remembered, if set, returns the identity of the folder that the cluster has used at an address,
	// or "". A single backup replaces it only with Spec.NewFolder.
	Remembered func(url string) string
	// Reopen is Open for a folder that must exist; the error is store.ErrNotMounted if it does not.
	// nil = Open.
	Reopen func(ctx context.Context, url string) (blob.Store, error)
	// Live, if set, returns the history of a table, and its archived partitions that have not
	// reported theirs. Retention keeps a base in that history.
	Live func(table int32) (_ archive.Live, silent []int32)
	// Incarnations, if set, returns the tables that exist or can be recalled, by id. Retention spares the
	// backups of other tables for a time.
	Incarnations func() (map[int32]archive.Incarnation, error)
	// Schedules returns the specs of all backup schedules, whose windows may need each other's backups. It may be nil.
	Schedules func() (running, paused []Spec)
	// IsMirror reports whether a running mirror writes to a folder. A schedule removes nothing there. It may be nil.
	IsMirror func(url, identity string) bool
	// Archives, if set, allows jobs with Spec.Archive.
	Archives Archives
	// Compact reports whether the cluster may write manifest format 6, with packs and unknown digests. nil = no.
	Compact func() bool
	// Writers, if set, says by table id what the folder should note about other writers. It waits while an answer is pending.
	Writers func(context.Context, writers.Query) (map[int32]writers.Live, error)
	Logger  *slog.Logger
}

func (w *Worker) compact() bool { return w.Compact != nil && w.Compact() }

var _ job.Worker = (*Worker)(nil)

const (
	// storeWithin is how long a backup may take: as long as its pin holds.
	storeWithin = store.PinFor - time.Hour
	cutWithin   = stalledAfter + 10*time.Minute
	// awayFor is more than a store of remote files tries before it gives a call up.
	awayFor = 10 * time.Minute
	// maxCuts bounds how many cuts in a row may lose their checkpoints before any partition is stored.
	maxCuts = 5
)

// Check implements job.Worker.
func (w *Worker) Check(raw json.RawMessage) error {
	spec, err := parseSpec(raw)
	if err != nil {
		return err
	}
	return w.checkArchives(&spec)
}

// errLost: no voter has the checkpoint of a partition any more.
var errLost = errors.New("no node has its checkpoint any longer")

// errOutdated: a table has gained partitions since they were listed.
var errOutdated = errors.New("a table is being split")

// errBadPack: a pack of an earlier backup was found damaged and has a note now, so that the next attempt avoids it.
var errBadPack = errors.New("cannot reuse the small files of an earlier backup")

// Run implements job.Worker.
func (w *Worker) Run(ctx context.Context, h *job.Handle) error {
	spec, err := parseSpec(h.Spec())
	if err != nil {
		return err
	}
	state := new(saved)
	if raw := h.Data(); len(raw) > 0 {
		if err := json.Unmarshal(raw, state); err != nil {
			return fmt.Errorf("read the job's saved state: %w", err)
		}
	}
	if state.Cut == nil { // the folder may be away from the first moment on
		if err := h.Enter(ctx, "opening", cutWithin, "opening backup folder "+spec.To, nil); err != nil {
			return err
		}
	}
	var held leases
	held.hold(ctx, w, h.ID(), state)
	defer held.stop()
	ctx = blob.OnRetry(ctx, h.Retrying)
	away := time.Time{} // since when the remote files have been unavailable
	for {
		began := time.Now()
		err := w.attempt(ctx, h, &spec, state, &held)
		switch {
		case errors.Is(err, errLost) && state.Cuts < maxCuts:
			w.Logger.Info("restarting a backup from a new consistent cut", "job", h.ID(), "error", err)
			w.end(ctx, h.ID(), state)
			state.Cut = nil
		case errors.Is(err, errOutdated):
			w.Logger.Info("a split began during the cut of a backup; retrying", "job", h.ID(), "error", err)
		case errors.Is(err, errBadPack):
			w.Logger.Warn("an earlier backup is damaged; storing its partitions again", "job", h.ID(), "error", err)
		case errors.Is(err, blob.ErrUnavailable):
			if away.IsZero() || time.Since(began) > awayFor { // it had come back in between
				away = time.Now()
			}
			if time.Since(away) > stalledAfter {
				return err
			}
			h.Retrying(nil)
			h.Progress(0, 0, "bytes", "waiting for remote storage: "+err.Error())
			if stop := retry.Sleep(ctx, w.Patience); stop != nil {
				return stop
			}
		case err != nil && ctx.Err() == nil && spec.First && !slices.ContainsFunc(spec.Tables, func(name string) bool { return !w.isGone(name) }):
			h.Progress(1, 1, "backups", "no backup is needed, because its tables were dropped")
			return w.Undo(ctx, h)
		default:
			return err
		}
	}
}

// attempt makes a cut, or goes on with the one that there is.
func (w *Worker) attempt(ctx context.Context, h *job.Handle, spec *Spec, state *saved, held *leases) error {
	files, err := w.openFiles(ctx, spec, state)
	if err != nil {
		return err
	}
	defer files.Close()
	if state.Cut == nil {
		if err := w.cut(ctx, h, spec, files, state); err != nil {
			return err
		}
		held.hold(ctx, w, h.ID(), state)
	}
	s, err := w.openFolder(ctx, spec, files, state)
	if err != nil {
		return err
	}
	made, err := s.Manifest(ctx, state.Backup)
	if err == nil { // the job was held up behind its last step
		for _, t := range state.Tables {
			if made.Table(t.Name) == nil {
				state.leaveOut(t.Name, "not all of its partitions could be stored")
			}
		}
		return w.finish(ctx, h, spec, s, state, fmt.Sprintf("backup %s has %s", state.Backup, units.Plural(len(made.Tables), "table")))
	}
	if !errors.Is(err, store.ErrNoBackup) {
		return err
	}
	if err := s.Pin(ctx, h.ID(), "backup "+string(state.Backup)+" is being created"); err != nil {
		return err
	}
	var settings Settings
	var unsettled error // rows count for more: the backup is made all the same
	if spec.All || spec.Settings {
		settings, unsettled = w.Cluster.Settings(ctx)
	}
	parts, earlier, err := w.store(ctx, h, spec, s, state)
	stored := state
	if err != nil {
		if ctx.Err() != nil || errors.Is(err, blob.ErrUnavailable) || errors.Is(err, errLost) && state.Cuts < maxCuts {
			return err
		}
		if stored, parts = state.storedPart(parts, err); stored == nil {
			return err
		}
		state.LeftOut = stored.LeftOut
	}
	if i := slices.IndexFunc(parts, func(p *part) bool { return p.stored.Partition.KeyID != "" }); i >= 0 && w.Key.ID() == "" {
		return fmt.Errorf("node %d encrypts backups, but the control plane's leader has no key: set backup.key_file on every node", parts[i].at)
	}
	m := compose(stored, parts, w.Key.ID())
	m.Schedule = spec.madeBy()
	m.Links = settings.Links
	m.Schedules = settings.Schedules
	m.Grants, m.RevokedCertificates = settings.Grants, settings.RevokedCertificates
	sum, err := w.pack(ctx, h, s, m, parts, earlier)
	if err != nil {
		return err
	}
	m.Format = m.OldestFormat()
	w.awaitReports(ctx, m)
	if spec.NoLog { // first, because a mirror copies the marker only with a new backup
		if err := s.ReleaseLog(ctx, m.ID); err != nil {
			return err
		}
	}
	if err := w.noteWriters(ctx, s, m); err != nil {
		return err
	}
	if err := s.WithKey(w.Key).Commit(ctx, h.ID(), m); err != nil {
		return err
	}
	said := summary(stored, m, sum)
	if unsettled != nil {
		said += "; it lacks some of the links, schedules and grants: " + unsettled.Error()
	}
	return w.finish(ctx, h, spec, s, state, said)
}

// noteWriters records in a folder which other clusters may have accepted the writes of a backup's tables.
func (w *Worker) noteWriters(ctx context.Context, s *store.Store, m *manifest.Manifest) error {
	if w.Writers == nil {
		return nil
	}
	var ids []int32
	for _, t := range m.Tables {
		ids = append(ids, t.ID)
	}
	asked := time.Now()
	live, err := w.Writers(ctx, writers.Query{Tables: ids})
	if err != nil {
		return fmt.Errorf("%w: %w", blob.ErrUnavailable, err) // the job is repeated
	}
	for _, t := range m.Tables {
		if _, exists := live[t.ID]; !exists && t.Linked { // purged since the cut
			live[t.ID] = writers.Live{Silent: writers.Unnamed}
		}
	}
	_, err = s.NoteWriters(ctx, live, asked)
	return err
}

// pack moves the small files of a manifest into packs, if the cluster may. It returns what the whole backup has stored.
func (w *Worker) pack(
	ctx context.Context, h *job.Handle, s *store.Store, m *manifest.Manifest, parts []*part, earlier []*manifest.Manifest,
) (sum store.Uploaded, _ error) {
	for _, p := range parts {
		sum = sum.Add(p.stored.Uploaded)
	}
	if !w.compact() {
		return sum, nil
	}
	h.Progress(sum.Bytes, sum.Bytes, "bytes", "packing small files")
	files, err := s.WithKey(w.Key).Writer(ctx, h.ID())
	if err != nil {
		return sum, err
	}
	packs, err := files.Pack(ctx, m, earlier)
	if errors.Is(err, store.ErrDamaged) {
		err = fmt.Errorf("%w: %w", errBadPack, err)
	}
	for _, t := range m.Tables {
		for i, p := range t.Partitions {
			for _, f := range p.Files {
				if f.PackBytes != 0 && parts[i].stored.Uploaded.NewBytes > 0 { // its node has counted it as new
					sum.NewBytes -= f.Bytes
				}
			}
		}
		parts = parts[len(t.Partitions):]
	}
	return sum.Add(packs), err
}

// finish lets go of what a backup that is there has needed, and removes older ones. Whoever goes on from here finds no checkpoints any more, and must not take
// that for a reason to make another cut.
func (w *Worker) finish(ctx context.Context, h *job.Handle, spec *Spec, s *store.Store, state *saved, said string) error {
	w.end(ctx, h.ID(), state)
	if spec.NoLog { // a sweep may have removed the marker while it had no backup
		if err := s.ReleaseLog(ctx, state.Backup); err != nil {
			return fmt.Errorf("backup %s is stored, but still keeps log: %w", state.Backup, err)
		}
	}
	if spec.Lock != 0 {
		until, err := lock(ctx, h, s, state.Backup, spec.Lock)
		if err != nil {
			return fmt.Errorf("backup %s is stored, but not immutable: %w", state.Backup, err)
		}
		said += "; it is immutable until " + until.Format(time.RFC3339)
	}
	if err := unpin(ctx, s, h.ID()); err != nil {
		return err
	}
	failure := state.Failure
	advice := w.tidy(ctx, s, spec, state)
	if state.Failure != failure {
		if err := h.Enter(ctx, "storing", storeWithin, said, state); err != nil {
			return err
		}
	}
	if err := w.record(ctx, spec, s); ctx.Err() != nil { // the next leader repeats this
		return context.Cause(ctx)
	} else if errors.Is(err, store.ErrNotMounted) {
		said += fmt.Sprintf("; warning: schedules and archives will not continue in this folder: %v; %s", err, remedy)
	} else if err != nil {
		said += "; its folder was not recorded for pegasus cluster protection: " + err.Error()
	}
	said += advice
	h.Progress(1, 1, "backups", said)
	based := w.noteBased(ctx, spec, state)
	if spec.All || spec.First { // nobody has asked for those tables by name
		maps.DeleteFunc(state.LeftOut, func(name, _ string) bool { return w.isGone(name) })
	}
	return errors.Join(state.incomplete(said), based)
}

// lock makes a stored backup immutable. The job's pin keeps its objects meanwhile.
func lock(ctx context.Context, h *job.Handle, s *store.Store, id manifest.ID, period store.LockPeriod) (time.Time, error) {
	h.Progress(0, 0, "bytes", "locking the files of "+string(id))
	m, err := s.Manifest(ctx, id)
	if err != nil {
		return time.Time{}, err
	}
	until := period.Until(time.Now())
	return until, s.LockBackup(ctx, until, id, m.Objects)
}

// record tells the cluster of a folder that has got a backup.
func (w *Worker) record(ctx context.Context, spec *Spec, s *store.Store) error {
	err := checkSame(ctx, spec, s, w.Expected)
	if err == nil && w.Stored != nil {
		err = w.Stored(ctx, spec.To)
	}
	if err == nil {
		err = checkSame(ctx, spec, s, w.Remembered)
	}
	if err == nil && w.Identified != nil {
		err = w.Identified(ctx, spec.To, s.Identity())
	}
	return err
}

// summary is what is said of a backup that is there.
func summary(state *saved, m *manifest.Manifest, sum store.Uploaded) string {
	count, known := uint64(0), true
	for _, t := range m.Tables {
		full, _ := t.Digest()
		count, known = count+full.Rows, known && t.HasDigest()
	}
	rows := units.Plural(count, "row")
	if !known {
		rows = "an unknown number of rows"
	}
	return fmt.Sprintf("backup %s has %s in %s, %d bytes, %d of them new; its consistent cut paused writes for at most %d ms",
		state.Backup, rows, units.Plural(len(state.Tables), "table"), sum.Bytes, sum.NewBytes, state.Cut.Paused.Milliseconds())
}

// cut makes a cut with checkpoints, and remembers it.
func (w *Worker) cut(ctx context.Context, h *job.Handle, spec *Spec, files blob.Store, state *saved) (err error) {
	if err := w.awaitSplits(ctx, h, spec, state); err != nil {
		return err
	}
	if err := h.Enter(ctx, "cutting", cutWithin, "checkpointing all partitions at a consistent cut", nil); err != nil {
		return err
	}
	// The folder first: what cannot be used shall not cost the cluster anything.
	s, err := w.openFolder(ctx, spec, files, state)
	if err == nil && spec.Lock != 0 {
		err = s.LockRoot(ctx, spec.Lock.Until(time.Now()))
	}
	if err == nil {
		err = w.startArchives(ctx, h, spec, state)
	}
	if err != nil {
		return err
	}
	for i, t := range state.Tables {
		state.Tables[i].Archived = slices.ContainsFunc(t.Archives, func(url string) bool { return path.Clean(url) == path.Clean(spec.To) })
	}
	var cut *checkpoint.Cut
	for {
		cut, err = checkpoint.Make(ctx, w.Cluster.Leaders(), checkpoint.Options{
			Partitions: partitionsOf(state.Tables), Checkpoint: true, Keep: keepFor, Logger: w.Logger.With("job", h.ID()),
		})
		if err != nil && w.splitSince(spec, state.Tables) {
			return fmt.Errorf("%w: %w", errOutdated, err)
		}
		if err == nil || !w.leaveOutUncut(ctx, state) {
			break
		}
	}
	if err != nil {
		return err
	}
	state.Cut, state.Backup = cut, manifest.NewID(int64(cut.Time))
	state.Cuts++
	return h.Enter(ctx, "storing", storeWithin, "uploading the checkpoints of "+string(state.Backup), state)
}

// splitPoll is the pause between two looks at a table that is being split.
const splitPoll = 250 * time.Millisecond

// awaitSplits reads the tables into state, once all partitions of each have the same count.
func (w *Worker) awaitSplits(ctx context.Context, h *job.Handle, spec *Spec, state *saved) (err error) {
	dividing := func(i int) error {
		if state.Tables[i].Dividing {
			return fmt.Errorf("its partitions have not all split within %s", splitPatience)
		}
		return nil
	}
	for began, told := time.Now(), false; ; told = true {
		if err := w.readTables(spec, state); err != nil {
			return err
		}
		i := slices.IndexFunc(state.Tables, func(t Table) bool { return t.Dividing })
		if i < 0 || time.Since(began) > splitPatience && state.keepOnly(dividing) {
			return nil
		}
		if !told {
			why := fmt.Sprintf("waiting until all partitions of table %s have split", state.Tables[i].Name)
			if err := h.Enter(ctx, "waiting", storeWithin, why, nil); err != nil {
				return err
			}
		}
		if err := retry.Sleep(ctx, splitPoll); err != nil {
			return err
		}
	}
}

// splitSince reports whether a table has more partitions now than it had.
func (w *Worker) splitSince(spec *Spec, before []Table) bool {
	var now saved
	_ = w.readTables(spec, &now) // none after an error
	return slices.ContainsFunc(now.Tables, func(t Table) bool {
		return slices.ContainsFunc(before, func(old Table) bool { return old.ID == t.ID && old.PartitionCount < t.PartitionCount })
	})
}

// compose makes the manifest of what the nodes have stored. It will be encrypted with keyID.
func compose(state *saved, parts []*part, keyID string) *manifest.Manifest {
	m := &manifest.Manifest{
		ID: state.Backup, Cluster: state.Owner, CutMicros: int64(state.Cut.Time), CompletedUnixMs: time.Now().UnixMilli(),
	}
	for i := range state.Tables {
		t := state.Tables[i].Table
		for range t.PartitionCount {
			p := parts[0].stored.Partition
			if at := parts[0].at; at != 0 { // else it is as it was
				p.Node = uint32(at)
			}
			if p.KeyID == keyID || p.Timeline == "" { // earlier formats cannot name it
				p.KeyID = ""
			}
			t.Partitions, parts = append(t.Partitions, p), parts[1:]
		}
		m.Tables = append(m.Tables, t)
	}
	m.Format = m.OldestFormat()
	return m
}

// end has the nodes let go of a cut. Who is not reached does so by itself, later.
func (w *Worker) end(ctx context.Context, id string, state *saved) {
	if state.Cut == nil {
		return
	}
	w.askAll(ctx, state.byNode(), Question{Step: StepEnd, Job: id, Cut: state.Cut.ID}, func(node keys.NodeID, _ []keys.PartitionID, _ *Answer, err error) {
		if err != nil {
			w.Logger.Info("a node will keep the checkpoints of a backup for a few more minutes", "node", node, "error", err)
		}
	})
}

// Undo implements job.Worker. Objects that were stored are left to the next sweep of the folder, or are found by the next backup. Where the job was
// stopped in the moment in which the manifest was written, the backup is there, and whole.
func (w *Worker) Undo(ctx context.Context, h *job.Handle) error {
	raw := h.Data()
	if len(raw) == 0 {
		return nil
	}
	state := new(saved)
	if err := json.Unmarshal(raw, state); err != nil {
		return fmt.Errorf("read the job's saved state: %w", err)
	}
	w.end(ctx, h.ID(), state)
	spec, err := parseSpec(h.Spec())
	if err != nil {
		return err
	}
	files, err := w.openFiles(ctx, &spec, state)
	if errors.Is(err, store.ErrNotMounted) { // its pins expire
		return nil
	} else if err != nil {
		return err
	}
	defer files.Close()
	s, err := store.Open(ctx, files)
	if errors.Is(err, store.ErrNoStore) {
		return nil
	}
	if err != nil {
		return err
	}
	return unpin(ctx, s, h.ID())
}
