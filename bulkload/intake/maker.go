package intake

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"log/slog"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/internal/basics/pacer"
	"github.com/pegasuskv/pegasus/internal/disk/divide"
)

// Open opens a folder of remote files to read what is there. The caller closes it.
type Open func(ctx context.Context, url string) (blob.Store, error)

// tableBytes is about how large the files become that replicas take in.
const tableBytes = 64 << 20

// notes are what a replica remembers of the files that it has made: another attempt goes on behind them.
type notes struct {
	Start   uint64      `json:"start,omitempty"`   // load.Order.Started
	Timetag hlc.Timetag `json:"timetag,omitempty"` // of the rows in Files
	Files   []load.File `json:"files"`
	Rows    uint64      `json:"rows"`              // of the set, up to Last
	Last    set.Key     `json:"last"`              // behind Files
	Content string      `json:"content,omitempty"` // of the dataset that Files are from, see contentOf
}

// Pace makes whoever has just moved so many bytes wait until more may be moved. took is how long that was.
type Pace func(ctx context.Context, bytes int, took time.Duration) error

// paceBytes is how much is written between two calls of a Pace: little, since making files takes processor time that clients want too.
const paceBytes = 64 << 10

// MakerOptions say where a Maker has rows from. Open is required.
type MakerOptions struct {
	Open Open
	// Far has the rows of loads of other clusters, where their sets cannot be read here. None: such a load is refused.
	Far    Far
	Pace   Pace         // none
	Logger *slog.Logger // discards
}

// Maker makes the files of a partition out of a set. Each row of the set is checked on the way.
func Maker(opts MakerOptions) load.Maker {
	if opts.Pace == nil {
		opts.Pace = func(ctx context.Context, _ int, _ time.Duration) error { return context.Cause(ctx) }
	}
	opts.Logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	return func(ctx context.Context, s load.Stage, o load.Order, progress func(completed, total int64)) (load.Files, error) {
		spec, err := parseSpec(o.Spec)
		if err != nil {
			return load.Files{}, err
		}
		files, err := opts.fromSet(ctx, &spec, s, o, progress)
		if err != nil && spec.Follow != nil && opts.Far != nil && ctx.Err() == nil {
			opts.Logger.Info("cannot read a load's dataset here; fetching its rows from the cluster that ingested it",
				"load", o.Load, "partition", o.Partition.String(), "set", spec.From, "error", err)
			return opts.fromFar(ctx, &spec, s, o, progress)
		}
		if errors.Is(err, set.ErrInvalid) || errors.Is(err, fs.ErrNotExist) { // nothing comes of waiting
			err = fmt.Errorf("%w: %w", load.ErrRefused, err)
		}
		return files, err
	}
}

func (m *MakerOptions) fromSet(ctx context.Context, spec *Spec, s load.Stage, o load.Order, progress func(completed, total int64)) (load.Files, error) {
	files, err := m.Open(ctx, spec.From)
	if err != nil {
		return load.Files{}, err
	}
	defer files.Close()
	manifest, err := set.Read(ctx, files)
	if err != nil {
		return load.Files{}, err
	}
	if !spec.isOf(manifest, o.Load) {
		return load.Files{}, fmt.Errorf("%w: %s was replaced by load %s: start the load again", set.ErrInvalid, files, manifest.LoadID)
	}
	out := new(output)
	for stage, order := range divide.Orders(s, o) {
		known, err := out.add(stage, order)
		if err != nil {
			return load.Files{}, err
		}
		if known.Content != "" && known.Content != contentOf(manifest) {
			return load.Files{}, fmt.Errorf("%w: %s was replaced by other rows with the same load id: start the load again", set.ErrInvalid, files)
		}
		known.Content = contentOf(manifest)
		if o.ByReference { // its rows are compared with those of one partition
			break
		}
	}
	src := &source{files: files, set: manifest, parts: out.parts, behind: out.parts.Last()}
	if src.fs, src.dir, err = s.Scratch(o.Load); err != nil {
		return load.Files{}, err
	}
	completed := int64(0)
	total := int64(0)
	end := set.Key(nil)
	for _, f := range src.wanted() {
		total += f.Bytes
		if bytes.Compare(f.LastKey, end) > 0 {
			end = f.LastKey
		}
	}
	progress(0, total)
	src.read = func(n int64) {
		completed += n
		progress(completed, total)
	}
	if err := out.write(ctx, m.Pace, src.rows(ctx)); err != nil {
		return load.Files{}, err
	}
	for i := 1; i < len(out.parts) && end != nil; i++ { // a sibling's own order then fetches nothing
		out.notes[i].Last = end
		if err := out.save(i); err != nil {
			return load.Files{}, err
		}
	}
	progress(total, total)
	return out.notes[0].made(&o), nil
}

func (n *notes) made(o *load.Order) load.Files {
	return load.Files{Files: n.Files, Rows: n.Rows, MaxTimetag: o.Timetag, Sum: n.Content}
}

// recall reads the notes of an earlier attempt. They count as long as all files are there, and for the start that they were made for.
func recall(s load.Stage, o *load.Order) (*notes, error) {
	none := &notes{Start: o.Started, Timetag: o.Timetag}
	raw, err := s.Notes(o.Load)
	if err != nil || len(raw) == 0 {
		return none, err
	}
	n := new(notes)
	if err := json.Unmarshal(raw, n); err != nil || n.Start != none.Start || n.Timetag != none.Timetag {
		return none, nil // cut short, or of no use: begin anew
	}
	missing, err := s.Missing(o.Load, n.Files)
	if err != nil || len(missing) > 0 {
		return none, err
	}
	return n, nil
}

// compareBytes is about how much of a load by reference is compared with what the partition has at a time.
const compareBytes = 256 << 10

// comparing leaves out the rows of a load by reference that lose against what the partition has.
type comparing struct {
	next  func() (Row, error, bool)
	stage load.Stage
	load  string
	notes *notes // of what is left out

	rows  []Row // that were read, and are to be had
	newer []bool
	ended bool // there are no more, for this reason
	err   error
}

func (c *comparing) row() (Row, error, bool) {
	for {
		for len(c.rows) == 0 {
			if c.ended {
				return Row{}, c.err, c.err != nil
			}
			if err := c.read(); err != nil {
				return Row{}, err, true
			}
		}
		r, newer := c.rows[0], c.newer[0]
		c.rows, c.newer = c.rows[1:], c.newer[1:]
		if !newer {
			return r, nil, true
		}
		c.notes.Rows++
		c.notes.Last = append(c.notes.Last[:0], r.Key...)
	}
}

// read reads some rows, and compares them.
func (c *comparing) read() (err error) {
	var keys [][]byte
	for size := 0; size < compareBytes; {
		r, err, ok := c.next()
		if !ok || err != nil {
			c.ended, c.err = true, err
			break
		}
		r.Key, r.Value.Data = bytes.Clone(r.Key), bytes.Clone(r.Value.Data)
		c.rows, keys = append(c.rows, r), append(keys, r.Key)
		size += len(r.Key) + len(r.Value.Data)
	}
	c.newer, err = c.stage.Newer(c.load, keys)
	return err
}

// output is the partitions that one pass writes, and their notes. The first is that of the order.
type output struct {
	parts divide.Parts
	notes []*notes
}

// add adds a partition, as far as an earlier attempt has written it.
func (out *output) add(s load.Stage, o load.Order) (*notes, error) {
	n, err := recall(s, &o)
	out.parts, out.notes = append(out.parts, divide.Part{Stage: s, Order: o, Last: slices.Clone(n.Last)}), append(out.notes, n)
	return n, err
}

func (out *output) save(i int) error {
	raw, err := json.Marshal(out.notes[i])
	if err != nil {
		return err
	}
	return out.parts[i].Stage.SaveNotes(out.parts[i].Order.Load, raw)
}

// write makes files of rows, each of which a partition needs, and takes notes behind each file.
func (out *output) write(ctx context.Context, pace Pace, rows iter.Seq2[Row, error]) error {
	next, stop := iter.Pull2(rows)
	defer stop()
	if first := &out.parts[0]; first.Order.ByReference {
		next = (&comparing{next: next, stage: first.Stage, load: first.Order.Load, notes: out.notes[0]}).row
	}
	pass := pacer.New(paceBytes, pace)
	r, err, ok := next()
	for ok && err == nil {
		staged, stageErr := out.parts.Stage(tableBytes, func(files *divide.Files) error {
			for ; ok && err == nil && !files.Full(); r, err, ok = next() {
				if addErr := out.addRow(files, r); addErr != nil {
					return addErr
				}
				if paceErr := pass.Did(ctx, len(r.Key)+len(r.Value.Data)); paceErr != nil {
					return paceErr
				}
			}
			return err
		})
		if stageErr != nil {
			return stageErr
		}
		for i, f := range staged {
			out.notes[i].Files = append(out.notes[i].Files, f)
			if err := out.save(i); err != nil {
				return err
			}
		}
	}
	return err
}

func (out *output) addRow(files *divide.Files, r Row) error {
	i := 0
	if len(out.parts) > 1 {
		i = out.parts.Find(r.Key)
	}
	n := out.notes[i]
	n.Rows, n.Last = n.Rows+1, append(n.Last[:0], r.Key...)
	r.Value.Timetag = n.Timetag
	return files.Add(i, r.Key, r.Value)
}
