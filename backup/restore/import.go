package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/load"
)

// ImportKind is that of the job that makes a new table of a backup of Apache Pegasus, which was converted to a bulk-load set.
const ImportKind = "import"

// ImportSpec is what is asked of an import. The set's load id is the id of the job: so the set is the job's, which removes it however it ends.
type ImportSpec struct {
	From       string            `json:"from"`  // address of the set, as the nodes see it
	Table      string            `json:"table"` // the new one
	Partitions int32             `json:"partitions"`
	Replicas   int32             `json:"replicas,omitempty"` // 0 = the cluster's default
	Envs       map[string]string `json:"envs,omitempty"`
}

// Sets is what an import needs of bulk loads.
type Sets interface {
	// Digest is the content digest of all rows of a set, expired ones too.
	Digest(ctx context.Context, url string) (digest.Digest, error)
	// Maker says what makes the files of a table out of a set.
	Maker(url, table string) (kind string, spec json.RawMessage, err error)
	// Remove removes the set of a load, and no other.
	Remove(ctx context.Context, url, load string) error
}

// Importer does imports. R1 and R3 hold for them; the rows get one new timetag, as those of a bulk load do.
type Importer struct {
	Worker Worker
	Sets   Sets
}

var _ job.Worker = (*Importer)(nil)

const (
	// importTouchedBytes could be any number: nobody writes to the table.
	importTouchedBytes = 1 << 20
	// removeWithin is how long a table waits for the removal of its set.
	removeWithin = 5 * time.Minute
)

// Check implements job.Worker.
func (w *Importer) Check(raw json.RawMessage) error {
	var spec ImportSpec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return err
	}
	if spec.From == "" || spec.Table == "" || spec.Partitions <= 0 {
		return errors.New("an import needs \"from\", \"table\" and \"partitions\"")
	}
	return nil
}

// Run implements job.Worker.
func (w *Importer) Run(ctx context.Context, h *job.Handle) error {
	r, err := w.Worker.begin(h) // From and Table are those of a Spec
	if err != nil {
		return err
	}
	if !r.saved.Equal {
		if err := w.fill(ctx, r); err != nil {
			return err
		}
	}
	// Replicas that lag have the rows from the others, and so do links: nobody reads the set any more.
	h.Progress(1, 1, "tables", fmt.Sprintf("table %s is open; %s", r.spec.Table, w.remove(ctx, r)))
	return r.w.Cluster.Filled(ctx, h.ID(), r.saved.Table)
}

// Undo implements job.Worker.
func (w *Importer) Undo(ctx context.Context, h *job.Handle) error {
	r, err := w.Worker.begin(h)
	if err != nil {
		return err
	}
	if err := r.w.Cluster.Unfill(ctx, h.ID(), r.spec.Table); err != nil {
		return err
	}
	w.remove(ctx, r)
	return nil
}

// remove tries to remove the set, which the nodes may only be allowed to read, and says how that went.
func (w *Importer) remove(ctx context.Context, r *run) string {
	ctx, cancel := context.WithTimeout(ctx, removeWithin)
	defer cancel()
	if err := w.Sets.Remove(ctx, r.spec.From, r.h.ID()); err != nil {
		r.w.Logger.Warn("cannot remove the dataset of an import: remove it by hand", "job", r.h.ID(), "set", r.spec.From, "error", err)
		return fmt.Sprintf("%s is no longer needed, and the nodes cannot remove it: %v", r.spec.From, err)
	}
	return "removing the converted dataset"
}

// fill makes the table, brings its rows and compares them with the set.
func (w *Importer) fill(ctx context.Context, r *run) error {
	var spec ImportSpec
	if err := json.Unmarshal(r.h.Spec(), &spec); err != nil {
		return err
	}
	if r.saved.Table == 0 {
		if err := r.search(ctx); err != nil {
			return err
		}
	}
	var want digest.Digest
	err := r.throughOutage(ctx, func(ctx context.Context) (err error) {
		want, err = w.Sets.Digest(ctx, spec.From)
		return err
	})
	if err != nil {
		return err
	}
	r.saved.Table, err = r.w.Cluster.Fill(ctx, r.h.ID(), Table{Name: spec.Table, Partitions: spec.Partitions, Replicas: spec.Replicas, Envs: spec.Envs})
	if err != nil {
		return err
	}
	for err = w.load(ctx, r); errors.Is(err, load.ErrRestarted); err = w.load(ctx, r) { // by one who led before
		r.saved.Started = false
	}
	if err != nil {
		return err
	}
	got, err := r.tableDigest(ctx, spec.Partitions, digest.Options{Content: true}, func(rows uint64) { // at second 0 no row has expired
		r.h.Progress(int64(rows), int64(want.Rows), "rows", "comparing the new table with the dataset")
	})
	if err != nil {
		return err
	}
	if got != want {
		return fmt.Errorf("the new table has digest %s, but the dataset has %s: removing the table", got, want)
	}
	r.saved.Equal = true
	return r.h.Enter(ctx, "opening", openWithin, "the digests match; opening the table to clients", &r.saved)
}

// load has the nodes make files of the set and take them in.
func (w *Importer) load(ctx context.Context, r *run) error {
	self, err := r.w.Cluster.Self()
	if err != nil {
		return err
	}
	kind, spec, err := w.Sets.Maker(r.spec.From, r.spec.Table)
	if err != nil {
		return err
	}
	d := &load.Driver{Nodes: r.w.Nodes, Load: r.h.ID(), Table: r.saved.Table, Cluster: self.ID}
	if !r.saved.Started {
		if _, err := d.Start(ctx, false, importTouchedBytes); err != nil {
			return err
		}
		r.saved.Started = true
		if err := r.h.Enter(ctx, "bringing rows", makeWithin, "writing the new table", &r.saved); err != nil {
			return err
		}
	}
	return r.takeIn(ctx, d, kind, spec)
}
