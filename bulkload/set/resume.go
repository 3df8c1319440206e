package set

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/seal"
)

const (
	resumeFolder = "set-checkpoints"
	// runningName holds the input of a build that is running or was killed. A build that fails removes it.
	runningName = resumeFolder + "/running"
)

var checkpointName = regexp.MustCompile(`^` + resumeFolder + `/\d{5}-\d{6}\.json$`)

// checkpoint says that the first tables of a partition are stored.
type checkpoint struct {
	Input     string          `json:"input"`
	Partition int32           `json:"partition"`
	Files     []File          `json:"files"` // at least one
	Digest    digest.Digest   `json:"digest"`
	State     json.RawMessage `json:"state"` // the caller's, as of the last row
}

func (c *checkpoint) name() string {
	return fmt.Sprintf("%s/%05d-%06d.json", resumeFolder, c.Partition, len(c.Files))
}

// Resume is Write for rows that are in order within each partition, and that can be read again. It writes several partitions
// at a time, and stores a checkpoint after each table. After a failure or a kill, a call with the same input continues from
// the checkpoints (B4). input must differ whenever the rows can differ.
//
// fill adds a partition's rows that are above the key after, or all if that is nil. state is zero, or what it was when the row
// of that key was added; it is stored as JSON. check sees the final states of all partitions, and its error prevents the set.
func (opts Options) Resume[S any](ctx context.Context, store blob.Store, input string,
	fill func(ctx context.Context, index int32, after []byte, state *S, to *PartitionWriter) error, check func([]S) error) (*Manifest, error) {
	input = fmt.Sprintf("%s/%d/%d", input, Format, opts.Table.PartitionCount)
	var writer *Writer
	m, err := write(ctx, store, opts, input, func(ctx context.Context, w *Writer) error {
		writer = w
		states := make([]S, len(w.partitions))
		g, filling := errgroup.WithContext(ctx)
		g.SetLimit(runtime.GOMAXPROCS(0) + 2) // each also waits for its transfers
		for index := range opts.Table.PartitionCount {
			g.Go(func() error {
				to, err := w.resume(filling, index, &states[index])
				if err != nil {
					return err
				}
				if err := fill(filling, index, slices.Clone(to.last), &states[index], to); err != nil {
					to.abandon() // state may be ahead of the last row
					return err
				}
				return to.Close()
			})
		}
		if err := g.Wait(); err != nil {
			return err
		}
		if err := check(states); err != nil {
			return err
		}
		return w.checkStored(ctx)
	})
	if err != nil {
		return nil, err
	}
	var names []string
	for _, c := range writer.saved {
		names = append(names, c.name())
	}
	_ = removeAll(ctx, store, append(names, runningName)...) // the set is complete, and no reader looks at these files
	return m, nil
}

// resume begins a partition at its checkpoint, if it has one. Each table is then uploaded at once, and followed by a checkpoint.
func (w *Writer) resume(ctx context.Context, index int32, state any) (*PartitionWriter, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	p := w.Partition(index)
	p.upload = func(f File, from *os.File) error {
		if err := w.put(ctx, f, from); err != nil {
			return err
		}
		return p.saveCheckpoint(ctx, state)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.saved[index]
	if c == nil {
		return p, nil
	}
	for _, f := range c.Files {
		if err := w.budget.charge(f); err != nil {
			return nil, err
		}
	}
	w.partitions[index].files = slices.Clone(c.Files)
	p.tables = len(c.Files)
	p.last = slices.Clone(c.Files[p.tables-1].LastKey)
	p.before = c.Digest
	return p, json.Unmarshal(c.State, state)
}

// abandon drops the table that is being written.
func (p *PartitionWriter) abandon() {
	if p.table != nil {
		_ = p.table.rows.Close() // the file is dropped
		_ = p.table.file.Close()
	}
}

// saveCheckpoint replaces the partition's checkpoint.
func (p *PartitionWriter) saveCheckpoint(ctx context.Context, state any) (err error) {
	w := p.w
	c := &checkpoint{Input: w.input, Partition: p.index, Digest: p.before.Merge(p.hasher.Digest())}
	if c.State, err = json.Marshal(state); err != nil {
		return err
	}
	w.mu.Lock()
	c.Files = w.partitions[p.index].files
	older := w.saved[p.index]
	w.mu.Unlock()
	data, err := json.MarshalIndent(c, "", " ")
	if err != nil {
		return err
	}
	if _, err := w.store.Create(ctx, c.name(), blob.Bytes(seal.Add(data))); err != nil {
		return err
	}
	w.mu.Lock()
	w.saved[p.index] = c
	delete(w.uploaded, c.Files[len(c.Files)-1].Name)
	w.mu.Unlock()
	if older == nil {
		return nil
	}
	return removeAll(ctx, w.store, older.name())
}

// checkStored finds tables that a second build in the same folder has removed.
func (w *Writer) checkStored(ctx context.Context) error {
	tables, err := tablesIn(ctx, w.store)
	if err != nil {
		return err
	}
	for _, p := range w.partitions {
		if name := firstMissing(p.files, tables); name != "" {
			return fmt.Errorf("%s/%s was removed or replaced during the build: %s", w.store, name, oneBuild)
		}
	}
	return nil
}

func firstMissing(files []File, sizes map[string]int64) string {
	for _, f := range files {
		if sizes[f.Name] != f.Bytes {
			return f.Name
		}
	}
	return ""
}

// earlier is what a resumable build has left in a folder.
type earlier struct {
	running     string   // the content of runningName, "" without that file
	checkpoints []string // names; the last one of a partition is the newest
}

func readEarlier(ctx context.Context, store blob.Store) (e earlier, _ error) {
	for info, err := range store.List(ctx, resumeFolder) {
		if err != nil {
			return e, err
		}
		if checkpointName.MatchString(info.Name) {
			e.checkpoints = append(e.checkpoints, info.Name)
		}
	}
	running, err := blob.ReadAll(ctx, store, runningName, 1<<10)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return e, err
	}
	e.running = string(running)
	return e, nil
}

// yieldsTo reports whether a build of input may use the folder without being told to replace what is there:
// the earlier build has failed, or had the same input.
func (e earlier) yieldsTo(input string) bool {
	if e.running == "" {
		return len(e.checkpoints) > 0
	}
	return e.running == input
}

// takeOver marks the folder as that of input, returns the newest usable checkpoint of each partition, and removes the others.
// tables has the sizes of the stored tables.
func (e earlier) takeOver(ctx context.Context, store blob.Store, input string, tables map[string]int64) (map[int32]*checkpoint, error) {
	if e.running != "" && e.running != input {
		if err := removeAll(ctx, store, runningName); err != nil {
			return nil, err
		}
	}
	if input != "" && e.running != input {
		if _, err := store.Create(ctx, runningName, blob.Bytes([]byte(input))); err != nil {
			return nil, err
		}
	}
	kept := map[int32]*checkpoint{}
	for _, name := range slices.Backward(e.checkpoints) {
		data, err := blob.ReadAll(ctx, store, name, MaxManifestBytes)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%w: %s", err, oneBuild)
		} else if err != nil {
			return nil, err
		}
		c, ok := parseCheckpoint(data)
		if ok && c.Input == input && c.name() == name && kept[c.Partition] == nil && firstMissing(c.Files, tables) == "" {
			kept[c.Partition] = c
		} else if err := removeAll(ctx, store, name); err != nil {
			return nil, err
		}
	}
	return kept, nil
}

// parseCheckpoint reports false for a damaged checkpoint, whose tables are then written again.
func parseCheckpoint(data []byte) (*checkpoint, bool) {
	c := new(checkpoint)
	data, err := seal.Remove(data)
	return c, err == nil && json.Unmarshal(data, c) == nil && len(c.Files) > 0
}
