package intake

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// Table is a table as a load needs to know it.
type Table struct {
	ID         int32
	Partitions int32
	ReadOnly   string // why nobody may write to it here, "" = clients may
	Splitting  bool   // some of its partitions are about to split
}

// Cluster is what a job needs to know of the cluster.
type Cluster interface {
	// Identity is the cluster's uuid, and the id that its timetags carry.
	Identity() (uuid string, id uint8, err error)
	// Table returns the table of a name that clients use. ErrNoTable if there is none.
	Table(name string) (Table, error)
	// Has says whether the data of a table is there, whatever its name is by now: a dropped one may be recalled, with what a load has begun.
	Has(id int32) (bool, error)
	// Elsewhere says why a table's clients are not served here but by another cluster, or are about to be; "" = they are. An error: that is not
	// known now.
	Elsewhere(id int32) (why string, err error)
	// Jobs are those of the control plane, as they are stored. They must not be changed.
	Jobs() []*job.Job
}

// ErrNoTable: there is no table of that name.
var ErrNoTable = errors.New("there is no such table")

// Worker does the jobs of kind Kind.
type Worker struct {
	Cluster Cluster
	Nodes   load.Nodes
	Open    Open
	Logger  *slog.Logger
	Driver  func(d *load.Driver) // changes what tests want otherwise; nil

	claiming sync.Mutex // held from the look at other jobs until a claim is stored
}

var (
	_ job.Worker   = (*Worker)(nil)
	_ job.Thorough = (*Worker)(nil)
)

// States of a job, and how long each may last.
const (
	stateChecking  = "checking"
	stateStarting  = "starting load"
	stateStaging   = "staging"
	stateIngesting = "ingesting"

	checkWithin  = 10 * time.Minute
	startWithin  = 10 * time.Minute
	stageWithin  = 7 * 24 * time.Hour // without progress
	ingestWithin = time.Hour
	// attemptWithin is after how long it is looked again whether the table is still there.
	attemptWithin = time.Minute
	// renewEvery is the least time between two renewals of stageWithin.
	renewEvery = time.Hour
	lookAgain  = 200 * time.Millisecond
)

// saved is what a job remembers. Once it is there, and Checking is not set, the partitions may know the load.
type saved struct {
	Load     string        `json:"load"` // as partitions know it
	Table    int32         `json:"table"`
	Checking bool          `json:"checking,omitempty"` // only the table is claimed yet
	Started  bool          `json:"started,omitempty"`
	Decided  hlc.Timestamp `json:"decided,omitempty"`
	Rows     uint64        `json:"rows"`
	Content  string        `json:"content,omitempty"` // see contentOf; "" for a load that is followed
	// Partitions is the partition count of the dataset; 0 for a load that is followed.
	Partitions int32 `json:"partitions,omitempty"`
}

// Check implements job.Worker.
func (w *Worker) Check(raw json.RawMessage) error {
	_, err := parseSpec(raw)
	return err
}

// readSaved returns nil where a job has saved nothing.
func readSaved(id string, raw json.RawMessage) (*saved, error) {
	if len(raw) == 0 {
		return nil, nil
	}
	s := new(saved)
	if err := json.Unmarshal(raw, s); err != nil {
		return nil, fmt.Errorf("read the saved state of job %s: %w", id, err)
	}
	return s, nil
}

func (w *Worker) driver(s *saved) (*load.Driver, error) {
	_, id, err := w.Cluster.Identity()
	d := &load.Driver{Nodes: w.Nodes, Load: s.Load, Table: s.Table, Cluster: id, SourcePartitions: s.Partitions}
	if w.Driver != nil {
		w.Driver(d)
	}
	return d, err
}

// Run implements job.Worker.
func (w *Worker) Run(ctx context.Context, h *job.Handle) error {
	spec, err := parseSpec(h.Spec())
	if err != nil {
		return err
	}
	s, err := readSaved(h.ID(), h.Data())
	if err != nil {
		return err
	}
	if s == nil || s.Checking {
		var done bool
		if s, done, err = w.check(ctx, h, &spec); err != nil || done {
			return err
		}
	}
	d, err := w.driver(s)
	if err != nil {
		return err
	}
	if s.Decided == 0 {
		if err := w.prepare(ctx, h, &spec, s, d); err != nil {
			return err
		}
	}
	err = w.ingest(ctx, h, &spec, s, d)
	if spec.Follow == nil && w.replaced(&spec, s) {
		// An unfinished ingest is still retried, so that the old table is whole if it is recalled.
		return fmt.Errorf("%w: table %s was replaced after the load was committed, and the new table lacks its rows: "+
			"start the load again", cmp.Or(err, job.ErrHopeless), spec.Table)
	}
	return err
}

// replaced reports whether the table's name now belongs to another table than the one being loaded.
func (w *Worker) replaced(spec *Spec, s *saved) bool {
	now, err := w.Cluster.Table(spec.Table)
	return err == nil && now.ID != s.Table
}

// check looks whether the load can be done. done says that it was, before (I2).
func (w *Worker) check(ctx context.Context, h *job.Handle, spec *Spec) (_ *saved, done bool, err error) {
	if err := h.Enter(ctx, stateChecking, checkWithin, "checking the dataset and the table", nil); err != nil {
		return nil, false, err
	}
	s := new(saved)
	if spec.Follow != nil {
		s.Load = spec.Follow.id()
	} else if err := w.checkSet(ctx, spec, s); err != nil {
		return nil, false, err
	}
	table, err := w.settledTable(ctx, h, spec.Table)
	if err != nil {
		return nil, false, err
	}
	if spec.Follow != nil && spec.Follow.isForAnother(h.ID(), table.ID) {
		return nil, false, fmt.Errorf("the table of link %s no longer has the name %s", spec.Follow.Link, spec.Table)
	}
	if table.ReadOnly != "" && spec.Follow == nil {
		return nil, false, fmt.Errorf("table %s accepts no bulk load: %s", spec.Table, table.ReadOnly)
	}
	s.Table = table.ID
	var busy error          // with another set: this one may have been taken in before
	if spec.Follow == nil { // else it waits for others to end
		busy = w.claim(ctx, h, s)
	}
	d, err := w.driver(s)
	if err != nil {
		return nil, false, err
	}
	before, err := d.States(ctx)
	if err != nil {
		return nil, false, err
	}
	ingested := 0
	for i, old := range before {
		switch {
		case old.Phase == load.Ingested || old.Phase == load.Ended:
			ingested++
		case old.ID != "" && busy == nil:
			return nil, false, fmt.Errorf("partition %d already has load %s, in phase %s: another job is running it, or has not cleaned up yet", i, old.ID, old.Phase)
		}
	}
	switch {
	case ingested == len(before):
		if spec.Follow == nil { // else the id is a timetag, which is never reused
			if err := w.checkRepeat(ctx, s, before); err != nil {
				return nil, false, err
			}
		}
		h.Progress(1, 1, "loads", fmt.Sprintf("load %s was already ingested into table %s: nothing to do", s.Load, spec.Table))
		return nil, true, nil
	case busy != nil:
		return nil, false, busy
	case ingested > 0:
		return nil, false, fmt.Errorf("another job is ingesting load %s into table %s: %d of %d partitions have it", s.Load, spec.Table, ingested, len(before))
	}
	if spec.Follow != nil {
		return s, false, h.Enter(ctx, stateStarting, stageWithin, "ingesting a bulk load of another cluster", s)
	}
	return s, false, h.Enter(ctx, stateStarting, startWithin, "agreeing on the load's timetag with all partitions", s)
}

// settledTable waits until no partition of the table is about to split. No further split begins
// while this job runs.
func (w *Worker) settledTable(ctx context.Context, h *job.Handle, name string) (Table, error) {
	table, err := w.Cluster.Table(name)
	if err == nil && table.Splitting {
		err = h.Enter(ctx, stateChecking, stageWithin, "waiting for the partition split of table "+name, nil)
	}
	for err == nil && table.Splitting {
		if err = retry.Sleep(ctx, lookAgain); err == nil {
			table, err = w.Cluster.Table(name)
		}
	}
	return table, err
}

// claim makes this the only job that loads a set into the table, until it has ended (I4).
func (w *Worker) claim(ctx context.Context, h *job.Handle, s *saved) error {
	w.claiming.Lock()
	defer w.claiming.Unlock()
	for _, j := range w.Cluster.Jobs() {
		if j.Kind != Kind || j.ID == h.ID() || j.Ended() {
			continue
		}
		other, err := readSaved(j.ID, j.Data)
		if err != nil {
			return err
		}
		if other != nil && other.Table == s.Table {
			return fmt.Errorf("job %s is loading into this table: only one bulk load runs at a time", j.ID)
		}
	}
	claimed := *s
	claimed.Checking = true
	return h.Enter(ctx, stateChecking, checkWithin, "reading the load's state from the partitions", &claimed)
}

// checkSet reads what the set says of itself. That of another cluster's load may be out of reach here: who makes the files sees to that.
func (w *Worker) checkSet(ctx context.Context, spec *Spec, s *saved) error {
	files, err := w.Open(ctx, spec.From)
	if err != nil {
		return err
	}
	defer files.Close()
	m, err := set.Read(ctx, files)
	if err != nil {
		return err
	}
	if spec.Source != "" && m.Table.Name != spec.Source {
		return fmt.Errorf("dataset %s was built for table %s, not %s: correct the URL or --source", spec.From, m.Table.Name, spec.Source)
	}
	uuid, _, err := w.Cluster.Identity()
	if err != nil {
		return err
	}
	s.Load = partitionLoad(m.LoadID)
	s.Rows = m.Rows
	s.Content = contentOf(m)
	s.Partitions = m.Table.PartitionCount
	return m.CheckCluster(uuid)
}

// prepare does all that can be taken back.
func (w *Worker) prepare(ctx context.Context, h *job.Handle, spec *Spec, s *saved, d *load.Driver) error {
	if !s.Started {
		if err := w.start(ctx, h, spec, d); err != nil {
			return err
		}
		s.Started = true
		if err := h.Enter(ctx, stateStaging, stageWithin, "reading and checking the dataset, and staging SSTables", s); err != nil {
			return err
		}
	}
	// gofail: var crashWhileStaging struct{}
	// crash()
	err := w.stage(ctx, h, spec, s, d)
	// It starts over where others had started it once more, and where it has to come to an end since another cluster has decided.
	for errors.Is(err, load.ErrRestarted) || spec.Follow != nil && errors.Is(err, load.ErrOverrun) {
		if errors.Is(err, load.ErrOverrun) { // with the same limit a busy partition would start over forever
			spec.MaxTouchedBytes = 2 * min(spec.MaxTouchedBytes, math.MaxInt64/2)
		}
		if err = w.start(ctx, h, spec, d); err == nil {
			err = w.stage(ctx, h, spec, s, d)
		}
	}
	if err != nil {
		return err
	}
	// gofail: var crashBeforeDecision struct{}
	// crash()
	if s.Decided, err = d.Clock(ctx); err != nil {
		return err
	}
	if spec.Follow == nil {
		if err := w.awaitServed(ctx, s.Table); err != nil {
			return err
		}
		if w.replaced(spec, s) {
			return fmt.Errorf("table %s was replaced during the load: start it again", spec.Table)
		}
	}
	return h.Decide(ctx, stateIngesting, ingestWithin, "ingesting the load in all partitions", s)
}

// start has all partitions take part in the load. One that is followed waits for another one to end.
func (w *Worker) start(ctx context.Context, h *job.Handle, spec *Spec, d *load.Driver) error {
	d.From = spec.From
	if spec.Follow == nil {
		_, err := d.Start(ctx, false, spec.MaxTouchedBytes)
		return err
	}
	for {
		err := d.Follow(ctx, spec.Follow.Timetag, spec.MaxTouchedBytes)
		if !errors.Is(err, load.ErrOther) {
			return err
		}
		h.Progress(0, 0, "", "waiting: "+err.Error())
		if err := retry.Sleep(ctx, lookAgain); err != nil {
			return err
		}
	}
}

// stage makes the files, and sees that nothing can keep the load from its end any more.
func (w *Worker) stage(ctx context.Context, h *job.Handle, spec *Spec, s *saved, d *load.Driver) error {
	rows, err := w.make(ctx, h, spec, s, d)
	if err != nil {
		return err
	}
	if spec.Follow != nil {
		s.Rows = rows
	}
	if err := checkStaged(ctx, spec, s, d); err != nil {
		return err
	}
	if rows != s.Rows {
		return fmt.Errorf("%w: %s says %s, and its files have %d: rebuild the dataset", set.ErrInvalid, set.ManifestName, units.Plural(s.Rows, "row"), rows)
	}
	return d.Seal(ctx)
}

// make has the nodes make the files, as long as the table's clients are served here.
func (w *Worker) make(ctx context.Context, h *job.Handle, spec *Spec, s *saved, d *load.Driver) (rows uint64, err error) {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	renewed, renewedAt := time.Now(), int64(0)
	return d.Make(ctx, Kind, h.Spec(), func(completed, total int64, trouble string) {
		why := "reading and checking the dataset, and staging SSTables"
		h.Troubled(trouble)
		h.Progress(completed, total, "bytes", why)
		if s.Decided == 0 && completed > renewedAt && time.Since(renewed) > renewEvery {
			renewed, renewedAt = time.Now(), completed
			if err := h.Enter(ctx, stateStaging, stageWithin, why, nil); err != nil {
				stop(err)
			}
		}
		if spec.Follow != nil || s.Decided != 0 {
			return
		}
		if err := w.served(s.Table); errors.Is(err, errElsewhere) {
			stop(err)
		}
	})
}

// errElsewhere: what a load would bring here now would be missing where the table's clients are, and give way once this cluster gets what they wrote.
var errElsewhere = errors.New("the table no longer accepts bulk loads")

func (w *Worker) served(table int32) error {
	why, err := w.Cluster.Elsewhere(table)
	if err == nil && why != "" {
		err = fmt.Errorf("%w: %s", errElsewhere, why)
	}
	return err
}

// awaitServed returns nil once it is known that the table's clients are served here.
func (w *Worker) awaitServed(ctx context.Context, table int32) error {
	for {
		err := w.served(table)
		if err == nil || errors.Is(err, errElsewhere) {
			return err
		}
		if retry.Sleep(ctx, lookAgain) != nil {
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// ingest ends a load that was decided.
func (w *Worker) ingest(ctx context.Context, h *job.Handle, spec *Spec, s *saved, d *load.Driver) error {
	if has, err := w.Cluster.Has(s.Table); err == nil && !has {
		h.Progress(1, 1, "loads", fmt.Sprintf("table %s was dropped while load %s was being ingested", spec.Table, s.Load))
		return nil
	}
	// gofail: var crashAfterDecision struct{}
	// crash()
	began := time.Now()
	attempt, cancel := context.WithTimeout(ctx, attemptWithin)
	defer cancel()
	switch err := d.Ingest(attempt, s.Decided); {
	case spec.Follow != nil && errors.Is(err, load.ErrUnsealed): // what was left out for newer rows may have lost these
		return w.giveUp(ctx, d, err)
	case errors.Is(err, load.ErrLost) || errors.Is(err, load.ErrOverrun):
		return w.giveUp(ctx, d, err)
	case errors.Is(err, load.ErrUnsealed):
		if _, err = w.make(ctx, h, spec, s, d); err == nil {
			err = checkStaged(ctx, spec, s, d)
		}
		if err == nil {
			err = d.Seal(ctx)
		}
		if errors.Is(err, load.ErrRefused) || errors.Is(err, set.ErrInvalid) || errors.Is(err, load.ErrOverrun) {
			return w.giveUp(ctx, d, err)
		}
		return cmp.Or(err, errors.New("some partitions lost their staged files in a forced recovery; the files were staged again"))
	case err != nil:
		return err
	}
	took := time.Since(began)
	// gofail: var crashAfterIngestEverywhere struct{}
	// crash()
	h.Progress(1, 1, "loads", fmt.Sprintf("table %s has %s of load %s, which became visible in all partitions within %d ms",
		spec.Table, units.Plural(s.Rows, "row"), s.Load, took.Milliseconds()))
	return nil
}

// giveUp ends a load that partitions cannot take in any more, after all others have.
func (w *Worker) giveUp(ctx context.Context, d *load.Driver, err error) error {
	if err := d.Abandon(ctx); err != nil {
		return err
	}
	return fmt.Errorf("%w: some partitions lack the load's rows, and all others have them: rebuild the dataset and load it again, unless a link will bring them: %w",
		job.ErrHopeless, err)
}

// Undo implements job.Worker.
func (w *Worker) Undo(ctx context.Context, h *job.Handle) error {
	s, err := readSaved(h.ID(), h.Data())
	if err != nil || s == nil || s.Checking {
		return err
	}
	if has, err := w.Cluster.Has(s.Table); err == nil && !has {
		return nil // it is gone, and with it what was there of the load
	}
	d, err := w.driver(s)
	if err != nil {
		return err
	}
	attempt, cancel := context.WithTimeout(ctx, attemptWithin)
	defer cancel()
	return d.Cancel(attempt)
}

// Thorough implements job.Thorough: a partition that keeps a load takes no other one, and can be in no cut.
func (w *Worker) Thorough() {}
