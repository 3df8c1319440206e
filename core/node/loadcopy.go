package node

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/core/transport"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

// loadKeeper is the part of replica.Group that keeps the files of loads through a move.
type loadKeeper interface {
	NeededLoads() []load.State
	NoteFilesGone(id string)
}

var _ loadKeeper = (*replica.Group)(nil)

// loadsToCopy returns the loads whose files a replica should have. lacking says that it cannot apply its log without them.
func loadsToCopy(here Loader) (_ []load.State, lacking bool) {
	if s, lacking := here.LackingLoad(); lacking {
		return []load.State{s}, true
	}
	if keeper, ok := here.(loadKeeper); ok {
		return keeper.NeededLoads(), false
	}
	if s, active := here.ActiveLoad(); active {
		return []load.State{s}, false
	}
	return nil, false
}

// beginCopy starts to copy the missing files of a load, if an attempt is due and a slot is free.
func (l *Loads) beginCopy(ctx context.Context, g *errgroup.Group, slots chan struct{}, here Loader, s *load.State, lacking bool) {
	key := loadKey{here.ID().Partition, s.ID}
	if !s.Made || !l.claimCopy(key) {
		return
	}
	missing, err := here.Missing(s.ID, s.Files)
	if err != nil || len(missing) == 0 {
		l.endCopy(here, key, lacking, loadComplete, nil)
		return
	}
	select {
	case slots <- struct{}{}:
	default:
		l.endCopy(here, key, false, 0, nil)
		return
	}
	g.Go(func() error {
		defer func() {
			<-slots
			wake.Signal(l.freed)
		}()
		err := l.copy(ctx, here, s.ID, missing)
		if ctx.Err() == nil {
			l.endCopy(here, key, lacking, loadPause, err)
		}
		return nil
	})
}

// claimCopy says whether files are to be looked for now; endCopy follows then.
func (l *Loads) claimCopy(key loadKey) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.copying[key]
	if c == nil {
		c = &copying{}
		l.copying[key] = c
	}
	if c.busy || time.Now().Before(c.again) {
		return false
	}
	c.busy = true
	return true
}

// endCopy notes how an attempt has ended. The next one comes after a pause.
func (l *Loads) endCopy(here Loader, key loadKey, lacking bool, pause time.Duration, err error) {
	l.mu.Lock()
	c := l.copying[key]
	c.busy = false
	now := time.Now()
	c.again = now.Add(pause)
	if pause > 0 { // else there was no attempt
		c.err = err
	}
	if !errors.Is(err, errNobodyHas) {
		c.since = time.Time{}
	} else if c.since.IsZero() {
		c.since = now
	}
	gone := c.gone()
	l.mu.Unlock()
	if err != nil {
		l.opts.Logger.Warn("files of a load cannot be copied yet", "load", key.load, "partition", key.partition.String(), "error", err)
	}
	if keeper, ok := here.(loadKeeper); ok && gone {
		keeper.NoteFilesGone(key.load)
	}
	if gone && lacking {
		here.GiveUpLoad(err)
	}
}

// trouble is why files cannot be copied yet, in one line; "" where nothing is known to be in the way.
// lost reports that no other member has them.
func (l *Loads) trouble(key loadKey) (reason string, lost bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.copying[key]; c != nil && c.err != nil {
		return strings.ReplaceAll(c.err.Error(), "\n", "; "), errors.Is(c.err, errNobodyHas)
	}
	return "", false
}

// errNobodyHas: every other member was asked, and none has a file.
var errNobodyHas = errors.New("no other member has it")

// copy stages files that another member has.
func (l *Loads) copy(ctx context.Context, here Loader, id string, files []load.File) error {
	var others []keys.NodeID
	for _, m := range here.Status().Members {
		if m.Node != l.opts.Self {
			others = append(others, m.Node)
		}
	}
	for _, f := range files {
		errs, without := []error(nil), 0
		done := slices.ContainsFunc(others, func(n keys.NodeID) bool {
			r := &stagedReader{ctx: ctx, loads: l, node: n, q: load.ReadQuery{Partition: here.ID().Partition, Load: id, XXH64: f.XXH64}}
			err := here.StageFile(id, f, r)
			if call := (*transport.CallError)(nil); errors.As(err, &call) && call.Status == http.StatusNotFound {
				without++
			}
			if err != nil {
				errs = append(errs, fmt.Errorf("from node %d: %w", n, err))
			}
			return err == nil
		})
		if !done && without == len(others) {
			return fmt.Errorf("file %s: %w", f.XXH64, errNobodyHas)
		}
		if !done {
			return fmt.Errorf("file %s: %w", f.XXH64, errors.Join(errs...))
		}
	}
	return nil
}

// OpenStaged opens a file of a load that a partition has taken in, which this node has or another member. The error is errNobodyHas if none has it any
// more. The caller closes it.
func (l *Loads) OpenStaged(ctx context.Context, p keys.PartitionID, id, xxh64 string) (io.ReadCloser, error) {
	here := l.opts.Find(p)
	if here == nil {
		return nil, fmt.Errorf("this node has no replica of partition %s", p)
	}
	q := load.ReadQuery{Partition: p, Load: id, XXH64: xxh64}
	if _, err := here.ReadStaged(id, xxh64, 0, nil); err == nil {
		return io.NopCloser(bufio.NewReaderSize(&ownStaged{here, q}, loadChunk)), nil
	} else if !errors.Is(err, load.ErrMissing) {
		return nil, err
	}
	var errs []error // a replica that was made anew never had them
	for _, m := range here.Status().Members {
		if m.Node == l.opts.Self {
			continue
		}
		r := &stagedReader{ctx: ctx, loads: l, node: m.Node, q: q}
		err := r.fetch()
		if err == nil {
			return io.NopCloser(r), nil
		}
		errs = append(errs, fmt.Errorf("from node %d: %w", m.Node, err))
	}
	return nil, fmt.Errorf("file %s of load %s is not staged here; %w", xxh64, id, errors.Join(append(errs, errNobodyHas)...))
}

// ownStaged reads a staged file of this node.
type ownStaged struct {
	here Loader
	q    load.ReadQuery
}

func (r *ownStaged) Read(p []byte) (int, error) {
	n, err := r.here.ReadStaged(r.q.Load, r.q.XXH64, r.q.Offset, p)
	r.q.Offset += int64(n)
	if err == nil && n == 0 && len(p) > 0 {
		err = io.EOF
	}
	return n, err
}

// stagedReader reads a staged file of another node, piece by piece.
type stagedReader struct {
	ctx   context.Context
	loads *Loads
	node  keys.NodeID
	q     load.ReadQuery
	chunk []byte
	since time.Time // that chunk is there
	end   bool
}

func (r *stagedReader) Read(p []byte) (int, error) {
	if len(r.chunk) == 0 {
		if r.end {
			return 0, io.EOF
		}
		if err := r.fetch(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.chunk)
	r.chunk = r.chunk[n:]
	return n, nil
}

func (r *stagedReader) fetch() (err error) {
	addr, known := r.loads.opts.Book.PeerAddr(r.node)
	if !known {
		return errors.New("its address is not known")
	}
	r.q.Bytes = loadChunk
	body, err := json.Marshal(r.q)
	if err != nil {
		return err
	}
	if !r.since.IsZero() {
		if err := r.loads.opts.Background.Rest(r.ctx, time.Since(r.since)); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(r.ctx, loadCallTimeout)
	defer cancel()
	if r.chunk, err = r.loads.opts.Peers.CallBytes(ctx, addr, load.PathRead, body); err != nil {
		return err
	}
	if err := r.loads.limit.WaitN(r.ctx, len(r.chunk)); err != nil { // behind it: many files are much smaller than a chunk
		return err
	}
	r.q.Offset += int64(len(r.chunk))
	r.end, r.since = len(r.chunk) < loadChunk, time.Now()
	return nil
}
