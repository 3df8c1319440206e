package comparejob

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin/comparison"
)

const (
	rangeBytes  = 64 << 20
	callTimeout = 2 * markTimeout
	cursorBytes = 256 // of a key are stored; resuming at a prefix only repeats some rows
)

var saveEvery = 30 * time.Second

// Control is the part of a *meta.Service that comparisons need.
type Control interface {
	Inventory(names []string) (*meta.Inventory, error)
	DueComparisons(every time.Duration) []comparison.Partition
	Comparison(keys.PartitionID) (comparison.Partition, error)
	RecordComparison(context.Context, comparison.Partition) error
}

// Comparer drives comparisons, and implements job.Worker. It is safe for concurrent use.
type Comparer struct {
	Control Control
	Call    func(ctx context.Context, node keys.NodeID, q *Request) (*Response, error)
	Logger  *slog.Logger

	passes sync.Map // keys.PartitionID to *pass
}

// pass is one comparison of a partition.
type pass struct {
	*Comparer
	comparison.Partition
	job    string // "" for a regular one
	cancel context.CancelFunc
	ended  chan struct{}
}

// compare compares a partition and acts on the result. It describes the difference, if there is one.
// A job interrupts a regular comparison of the partition, which is slower.
func (c *Comparer) compare(ctx context.Context, id keys.PartitionID, job string) (found string, err error) {
	p := &pass{Comparer: c, job: job, ended: make(chan struct{})}
	ctx, p.cancel = context.WithCancel(ctx)
	defer p.cancel()
	for {
		running, busy := c.passes.LoadOrStore(id, p)
		if !busy {
			break
		}
		other := running.(*pass)
		if job == "" {
			return "", nil
		} else if other.job == "" {
			other.cancel()
		}
		select {
		case <-other.ended:
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
	defer close(p.ended)
	defer c.passes.Delete(id)
	if p.Partition, err = c.Control.Comparison(id); err != nil {
		return "", err
	}
	if job != "" && p.Record.Job == job && !p.Record.Differed { // under an earlier leader
		return p.Record.Found, nil
	}
	if job != "" && !p.resumes() {
		if found, err = p.verifyFiles(ctx); found != "" || err != nil {
			return found, err
		}
	}
	s, err := p.scan(ctx)
	if err == nil {
		err = p.conclude(ctx, s)
	}
	if job != "" && p.Record.Job == job {
		found = p.Record.Found
	}
	return found, err
}

// resumes reports whether the stored cursor counts for this pass.
func (p *pass) resumes() bool {
	return p.Record.Cursor.Membership == p.Membership && (p.job == "" || p.Record.Cursor.Job == p.job)
}

// scan reads the partition from its cursor to its end (comparejob.V2).
func (p *pass) scan(ctx context.Context) (sides, error) {
	cursor := &p.Record.Cursor
	if !p.resumes() {
		*cursor = comparison.Cursor{Membership: p.Membership, Job: p.job}
	}
	s := make(sides, len(p.Voters))
	var dividing []Range
	for from, savedAt := cursor.From, time.Now(); ; {
		read, err := p.read(ctx, Range{From: from, MaxBytes: rangeBytes})
		if err != nil {
			return nil, err
		}
		common := Range{From: from, To: commonEnd(read)}
		if !slices.Equal(s.after(read), s) { // the voters may have stopped at different keys
			if read, err = p.read(ctx, common); err != nil {
				return nil, err
			}
		}
		if next := s.after(read); !slices.Equal(next, s) {
			s, dividing = next, append(dividing, common)
		}
		if from = common.To; from == nil {
			return s, p.confirm(ctx, s, dividing)
		}
		if s.equal() && time.Since(savedAt) >= saveEvery {
			cursor.From, savedAt = from[:min(len(from), cursorBytes)], time.Now()
			if err := p.Control.RecordComparison(ctx, p.Partition); err != nil {
				return nil, err
			}
		}
	}
}

// confirm checks that the ranges still divide the voters in the same way (comparejob.V3). Clients may
// have overwritten the rows, or a raft snapshot may have replaced a replica's.
func (p *pass) confirm(ctx context.Context, want sides, dividing []Range) error {
	s := make(sides, len(want))
	for _, r := range dividing {
		read, err := p.read(ctx, r)
		if err != nil {
			return err
		}
		s = s.after(read)
	}
	if !slices.Equal(s, want) {
		return errors.New("a difference between its replicas was not found again")
	}
	return nil
}

// read returns each voter's digest of a range, at a new mark (comparejob.V1).
func (p *pass) read(ctx context.Context, r Range) ([]Response, error) {
	now, err := p.Control.Comparison(p.ID)
	leader := slices.IndexFunc(p.Voters, func(m metaapi.Member) bool { return m.Node == now.Leader })
	switch {
	case err != nil:
		return nil, err
	case now.Waits != "":
		return nil, errors.New(now.Waits)
	case now.Membership != p.Membership || leader < 0:
		return nil, errors.New("its replicas have changed")
	}
	mark := rand.Text()
	for i := range p.Voters {
		if _, err := p.call(ctx, i, Request{Step: stepExpect, Mark: mark, Range: r}); err != nil {
			return nil, err
		}
	}
	if _, err := p.call(ctx, leader, Request{Step: stepMark, Mark: mark}); err != nil {
		return nil, err
	}
	read := make([]Response, len(p.Voters))
	all, ctx := errgroup.WithContext(ctx)
	for i := range read {
		all.Go(func() (err error) {
			for err == nil && !read[i].Done {
				read[i], err = p.call(ctx, i, Request{Step: stepRead, Mark: mark, Regular: p.job == ""})
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(read, func(r Response) bool { return r.Index != read[0].Index }) {
		return nil, errors.New("its replicas were read at different log indexes")
	}
	return read, nil
}

func (p *pass) call(ctx context.Context, voter int, q Request) (Response, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	m := p.Voters[voter]
	q.Partition, q.Member = p.ID, m.Number
	resp, err := p.Call(ctx, m.Node, &q)
	if err != nil {
		return Response{}, fmt.Errorf("node %d: %w", m.Node, err)
	}
	return *resp, nil
}

// conclude records the verdict, and then sets the minority aside. The write proves that this member
// still leads, and that the majority is still there.
func (p *pass) conclude(ctx context.Context, s sides) error {
	r, minority := &p.Record, s.outvoted()
	r.Cursor = comparison.Cursor{}
	r.Differed = !s.equal()
	r.Disputed = !s.equal() && len(minority) == 0
	if p.job != "" && r.Job != p.job {
		r.Job, r.Found = p.job, ""
	}
	if s.equal() {
		r.EqualUnix = time.Now().Unix()
	} else if p.job != "" {
		r.Found = p.describe(minority)
	}
	if err := p.Control.RecordComparison(ctx, p.Partition); err != nil {
		return err
	}
	reason := fmt.Sprintf("its rows differ from those on which %d of the %d replicas agree", len(s)-len(minority), len(s))
	for _, i := range minority {
		if _, err := p.call(ctx, i, Request{Step: stepOutvote, Reason: reason}); err != nil {
			return err
		}
	}
	return nil
}

func (p *pass) describe(minority []int) string {
	if len(minority) == 0 {
		return "no majority agrees, so no replica was stopped"
	}
	return "the minority on " + p.nodes(minority) + " is set aside and rebuilt"
}

func (p *pass) nodes(voters []int) string {
	var nodes []string
	for _, i := range voters {
		nodes = append(nodes, fmt.Sprint("node ", p.Voters[i].Node))
	}
	return strings.Join(nodes, " and ")
}
