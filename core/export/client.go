package export

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"math"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/keepalive"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// Leaders finds the data port of the node that leads a partition. Known may be what was found before and is not right any more, "" = nothing.
type Leaders interface {
	Leader(ctx context.Context, p Partition, known string) (addr string, err error)
}

// Options of a Client. Leaders is required; a zero value elsewhere means the default named behind it.
type Options struct {
	Leaders Leaders
	// Token is shown to the nodes. None: no token.
	Token func() (string, error)
	HTTP  *http.Client                                                      // without a time-out over the whole answer: a new one, which connects with Dial
	Dial  func(ctx context.Context, network, addr string) (net.Conn, error) // that of net.Dialer
	// Patience is how long a request is tried again, without any progress, while nobody answers it: 1 min. The pauses between grow to
	// MaxPause: 5 s.
	Patience, MaxPause time.Duration
	Logger             *slog.Logger // discards
	Compress           bool         // asks for compressed rows, as from another site

	// Clock tells for how long there was no progress: time.Now. Sleep is a pause between attempts; an error says that there is to be no other one.
	// Default: it ends early with ctx.
	Clock func() time.Time
	Sleep func(ctx context.Context, d time.Duration) error
}

// Client asks the leaders of one cluster's partitions. It is safe for concurrent use.
type Client struct {
	opts     Options
	accepted atomic.Bool // a node has accepted its credentials

	mu    sync.Mutex // guards known
	known map[keys.PartitionID]string
}

// NewClient returns a client. It has nothing to be closed but what Options bring along.
func NewClient(opts Options) *Client {
	if opts.HTTP == nil {
		opts.HTTP = &http.Client{Transport: keepalive.New(withStallTimeout(opts.Dial), 30*time.Second)}
	}
	opts.Patience = cmp.Or(opts.Patience, time.Minute)
	opts.MaxPause = cmp.Or(opts.MaxPause, 5*time.Second)
	opts.Logger = cmp.Or(opts.Logger, slog.New(slog.DiscardHandler))
	if opts.Clock == nil {
		opts.Clock = time.Now
	}
	if opts.Sleep == nil {
		opts.Sleep = retry.Sleep
	}
	return &Client{opts: opts, known: map[keys.PartitionID]string{}}
}

// Close ends idle connections.
func (c *Client) Close() { c.opts.HTTP.CloseIdleConnections() }

// RefusedError is the answer of a node that will not do what it was asked, whoever asks it again.
type RefusedError struct {
	Addr    string
	Status  int
	Message string

	busy bool // the node works on as many requests as it may
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("node %s answers %d: %s", e.Addr, e.Status, e.Message)
}

// errToken is wrapped if Options.Token fails. Retrying would only hide that.
var errToken = errcode.New(errcode.TokenRefused, "read the token of the link")

// stallAfter is how long a request may fail before that is worth showing: longer than an election.
const stallAfter = 10 * time.Second

type stallKey struct{}

// OnStall returns a context under which a Client reports the errors of requests that it has been
// retrying for some seconds. report must be safe for concurrent use.
func OnStall(ctx context.Context, report func(error)) context.Context {
	return context.WithValue(ctx, stallKey{}, report)
}

// patience spreads attempts over time.
type patience struct {
	c       *Client
	since   time.Time
	backoff retry.Backoff
}

func (c *Client) patience() *patience { return &patience{c: c} }

// progress starts the time anew.
func (p *patience) progress() { *p = patience{c: p.c} }

// wait pauses after a failed attempt. It returns err when there is no more patience, or nothing to be patient for.
func (p *patience) wait(ctx context.Context, err error) error {
	var refused *RefusedError
	var certificate *tls.CertificateVerificationError
	var file *fs.PathError // of a token or a certificate
	// Credentials that were good have expired, and their files may have been renewed, or soon will be.
	expired := errors.As(err, &refused) && refused.Status == http.StatusUnauthorized && p.c.accepted.Load()
	if ctx.Err() != nil || refused != nil && refused.Status < 500 && !expired || errors.As(err, &certificate) || errors.As(err, &file) {
		return err
	}
	if errors.Is(err, errToken) {
		return err
	}
	now := p.c.opts.Clock()
	if p.since.IsZero() {
		p.since = now
	}
	if refused != nil && refused.busy { // other seeds may keep a node busy for hours
		p.since = now
	}
	if now.Sub(p.since) > p.c.opts.Patience {
		return fmt.Errorf("no progress for %s: %w", p.c.opts.Patience, err)
	}
	if report, ok := ctx.Value(stallKey{}).(func(error)); ok && now.Sub(p.since) > stallAfter {
		report(err)
	}
	p.c.opts.Logger.Debug("asking again", "error", err)
	if p.c.opts.Sleep(ctx, p.backoff.Next(50*time.Millisecond, p.c.opts.MaxPause)) != nil {
		return err
	}
	return nil
}

// leader is where a partition is led, as far as it is known.
func (c *Client) leader(ctx context.Context, p Partition) (string, error) {
	c.mu.Lock()
	addr := c.known[p.ID()]
	c.mu.Unlock()
	if addr != "" {
		return addr, nil
	}
	addr, err := c.opts.Leaders.Leader(ctx, p, "")
	if err == nil && addr == "" {
		err = fmt.Errorf("partition %s has no leader at the moment", p.ID())
	}
	if err == nil {
		c.moved(p, addr)
	}
	return addr, err
}

// moved remembers another leader, "" = it has to be looked for.
func (c *Client) moved(p Partition, addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known[p.ID()] = addr
}

// post sends one request to the leader. The answer is of status 200 and the caller closes it.
func (c *Client) post(ctx context.Context, p Partition, path string, query url.Values, body []byte) (*http.Response, error) {
	addr, err := c.leader(ctx, p)
	if err != nil {
		return nil, err
	}
	if p.Count != 0 {
		query = maps.Clone(query)
		if query == nil {
			query = url.Values{}
		}
		query.Set("partitions", strconv.Itoa(int(p.Count)))
	}
	resp, err := c.send(ctx, addr, path, query, body)
	if err != nil {
		c.moved(p, "")
		return nil, fmt.Errorf("request to node %s for partition %s: %w", addr, p.ID(), err)
	}
	if resp.StatusCode == http.StatusOK {
		return resp, nil
	}
	defer resp.Body.Close()
	return nil, c.failed(p, addr, resp)
}

// send sends one request to a node.
func (c *Client) send(ctx context.Context, addr, path string, query url.Values, body []byte) (*http.Response, error) {
	u := url.URL{Scheme: "http", Host: addr, Path: path, RawQuery: query.Encode()}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, u.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if c.opts.Token != nil {
		token, err := c.opts.Token()
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errToken, err)
		}
		if token != "" {
			req.Header.Set("Authorization", "Bearer "+token)
		}
	}
	resp, err := c.opts.HTTP.Do(req)
	switch {
	case err != nil:
	case resp.StatusCode == http.StatusOK:
		c.accepted.Store(true)
	case resp.StatusCode == http.StatusUnauthorized: // the others have the same certificate
		c.opts.HTTP.CloseIdleConnections()
	}
	return resp, err
}

// Heads says where the partitions of a table stand that the node at addr leads. It is asked once.
func (c *Client) Heads(ctx context.Context, addr string, q HeadsQuery) ([]Header, error) {
	body, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	resp, err := c.send(ctx, addr, PathHeads, nil, body)
	if err != nil {
		return nil, fmt.Errorf("request the partition positions of node %s: %w", addr, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, c.failed(Partition{Table: q.Table, Partition: -1}, addr, resp)
	}
	var answer Heads
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		return nil, fmt.Errorf("read the partition positions of node %s: %w", addr, err)
	}
	return answer.Heads, nil
}

func (c *Client) failed(p Partition, addr string, resp *http.Response) error {
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 64<<10)) // what is missing of it does not matter
	var f Failure
	if json.Unmarshal(text, &f) != nil || f.Error == "" {
		f.Error = string(bytes.TrimSpace(text))
	}
	if resp.StatusCode != http.StatusMisdirectedRequest {
		if resp.StatusCode == http.StatusNotFound {
			f.Error = "no such route: check that this is the data port of a node with a recent release"
		}
		return &RefusedError{Addr: addr, Status: resp.StatusCode, Message: f.Error, busy: resp.Header.Get("Retry-After") != ""}
	}
	if f.Leader == addr {
		f.Leader = ""
	}
	c.moved(p, f.Leader)
	return fmt.Errorf("node %s does not lead partition %s: %s", addr, p.ID(), f.Error)
}

// ask is a request with a JSON answer, tried until there is one. Repeating it must do no harm.
func ask[A any](ctx context.Context, c *Client, p Partition, path string, query url.Values, body []byte) (*A, error) {
	for wait := c.patience(); ; {
		answer, err := askOnce[A](ctx, c, p, path, query, body)
		if err == nil {
			return answer, nil
		}
		if err := wait.wait(ctx, err); err != nil {
			return nil, err
		}
	}
}

func askOnce[A any](ctx context.Context, c *Client, p Partition, path string, query url.Values, body []byte) (*A, error) {
	resp, err := c.post(ctx, p, path, query, body)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer := new(A)
	if err := json.NewDecoder(resp.Body).Decode(answer); err != nil {
		return nil, fmt.Errorf("read the answer about partition %s: %w", p.ID(), err)
	}
	return answer, nil
}

// Digests returns the digests of all ranges that q asks for. An answer that takes long is put together from several snapshots: the header
// is that of the first. With bounds, the ranges are exactly theirs.
func (c *Client) Digests(ctx context.Context, q DigestsQuery) (*Digests, error) {
	var all *Digests
	for bounds := q.Bounds; ; {
		body, err := json.Marshal(&q)
		if err != nil {
			return nil, err
		}
		part, err := ask[Digests](ctx, c, q.Partition, PathDigests, nil, body)
		if err != nil {
			return nil, err
		}
		if err := checkCount(&part.Header, q.Count); err != nil {
			return nil, err
		}
		if all == nil {
			all, q.Count = &Digests{Header: part.Header}, part.Header.Partitions
		}
		if err := all.join(part, bounds); err != nil {
			return nil, err
		}
		if part.Next == nil {
			return all, nil
		}
		q.From = part.Next
		for len(q.Bounds) > 0 && bytes.Compare(q.Bounds[0], q.From) <= 0 {
			q.Bounds = q.Bounds[1:]
		}
		if len(bounds) > 0 && len(q.Bounds) == 0 {
			q.RangeRows = math.MaxInt32 // the rest is one range
		}
	}
}

// Apply stores rows of a seed at the target: bodies are puts and deletes with the timetags of their origin, the larger timetag stays, and
// removals (mutation.OpSweep), each on condition of its timetag. Repeating it changes nothing.
// If batch.TS is the seed's Begun rather than 0, the rows are refused once that seed is over.
func (c *Client) Apply(ctx context.Context, p Partition, src stream.PartitionOf, batch *mutation.Batch) (*Applied, error) {
	var b mutation.Builder
	b.Add(batch)
	query := url.Values{
		"table": {strconv.Itoa(int(p.Table))}, "partition": {strconv.Itoa(int(p.Partition))}, "source": {src.String()},
	}
	return ask[Applied](ctx, c, p, PathApply, query, b.Seal(mutation.KindData, 0, 0, 0))
}

// Seed stores the state of a seed at the target. With s.Done it also stores the position and the closed timestamp that s names.
func (c *Client) Seed(ctx context.Context, p Partition, s *stream.Seeding) error {
	body, err := json.Marshal(&SeedQuery{Partition: p, Seeding: *s})
	if err != nil {
		return err
	}
	_, err = ask[struct{}](ctx, c, p, PathSeed, nil, body)
	return err
}

// End has a partition take nothing more of a stream.
func (c *Client) End(ctx context.Context, q EndQuery) error {
	body, err := json.Marshal(&q)
	if err != nil {
		return err
	}
	_, err = ask[struct{}](ctx, c, q.Partition, PathEnd, url.Values{"sources": {strconv.Itoa(int(q.Sources))}}, body)
	return err
}

// Repair replaces rows on condition of what they are.
func (c *Client) Repair(ctx context.Context, q RepairQuery) (*RepairAnswer, error) {
	body, err := json.Marshal(&q)
	if err != nil {
		return nil, err
	}
	var query url.Values
	if q.Seed.Begun != 0 {
		query = url.Values{"source": {q.Seed.Source.String()}, "begun": {strconv.FormatUint(uint64(q.Seed.Begun), 10)}}
	}
	return ask[RepairAnswer](ctx, c, q.Partition, PathRepair, query, body)
}

// Rows is an export that goes on by itself when it breaks off: from the last key covered, out of a newer snapshot, at whoever leads then.
// It is not safe for concurrent use.
type Rows struct {
	c      *Client
	ctx    context.Context
	q      RowsQuery
	body   io.Closer
	reader *Reader
	header *Header // of the first snapshot
	newest *Header
	wait   *patience
	done   bool
}

// ErrChanged: while rows were read, a stream of the partition was made anew or its log was broken off. The export has to begin anew.
var ErrChanged = errors.New("the source's stream was recreated while its rows were read")

// Rows begins an export. The caller closes it.
func (c *Client) Rows(ctx context.Context, q RowsQuery) (*Rows, error) {
	r := &Rows{c: c, ctx: ctx, q: q, wait: c.patience()}
	for {
		err := r.open()
		if err == nil {
			return r, nil
		}
		if err := r.wait.wait(ctx, err); err != nil {
			return nil, err
		}
	}
}

// Header is that of the first snapshot, whose places and vector hold for everything that Next returns.
func (r *Rows) Header() *Header { return r.header }

// Newest is the header of the newest snapshot that something was returned of.
func (r *Rows) Newest() *Header { return r.newest }

func (r *Rows) open() error {
	body, err := json.Marshal(&r.q)
	if err != nil {
		return err
	}
	var query url.Values
	if r.c.opts.Compress {
		query = url.Values{compressionParameter: {zstdName}}
	}
	resp, err := r.c.post(r.ctx, r.q.Partition, PathRows, query, body)
	if err != nil {
		return err
	}
	reader, err := NewReader(resp.Body, r.q.Numbers)
	if err == nil {
		err = r.check(reader.Header())
	}
	if err != nil {
		resp.Body.Close()
		return err
	}
	r.body = resp.Body
	r.reader = reader
	r.newest = reader.Header()
	return nil
}

// check compares a header with what was asked for, and with the first one.
func (r *Rows) check(h *Header) error {
	if h.Table != r.q.Table || h.Partition != r.q.Partition.Partition {
		return fmt.Errorf("%w: it is from partition %d.%d, want partition %s", ErrCorrupt, h.Table, h.Partition, r.q.ID())
	}
	if r.header == nil {
		r.header = h
		return checkCount(h, r.q.Count)
	}
	if err := checkCount(h, r.header.Partitions); err != nil {
		return err
	}
	if !h.Continues(r.header) {
		return &RefusedError{Status: http.StatusConflict, Message: fmt.Sprintf("%v: the partition was rolled back, recovered by force or recreated", ErrChanged)}
	}
	for _, s := range r.header.Streams {
		if now, ok := h.Stream(s.Name); !ok || now.Generation != s.Generation || now.Epoch != s.Epoch || now.Compare(s.Position) < 0 {
			return &RefusedError{Status: http.StatusConflict, Message: fmt.Sprintf("%v: stream %s", ErrChanged, s.Name)}
		}
	}
	return nil
}

// Next returns the next frame, io.EOF after the last one. The frames cover the keys asked for without gap and overlap.
func (r *Rows) Next() (*Frame, error) {
	for !r.done {
		f, err := r.next()
		switch {
		case err == nil && f != nil:
			r.wait.progress()
			return f, nil
		case err == nil: // this snapshot is at its end, and the next one goes on
			continue
		}
		r.Close()
		if err := r.wait.wait(r.ctx, err); err != nil {
			return nil, err
		}
	}
	return nil, io.EOF
}

// next returns the next frame of the snapshot at hand, nil at its end.
func (r *Rows) next() (*Frame, error) {
	if r.reader == nil {
		if err := r.open(); err != nil {
			return nil, err
		}
	}
	f, err := r.reader.Next()
	if errors.Is(err, io.EOF) {
		r.q.From = r.reader.Trailer().Next
		r.Close()
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if f.Covered != nil {
		r.q.From = f.Covered
		return f, nil
	}
	// The last frame counts once the trailer agrees: it would be sent again otherwise.
	if _, err := r.reader.Next(); !errors.Is(err, io.EOF) {
		if err == nil {
			err = fmt.Errorf("%w: a frame follows the last one", ErrCorrupt)
		}
		return nil, err
	}
	r.done = true
	return f, nil
}

// Close ends the export early, or at its end; a second call is a no-op.
func (r *Rows) Close() {
	if r.body != nil {
		_ = r.body.Close() // nothing is lost by it
		r.body, r.reader = nil, nil
	}
}

// Head returns the current header of a partition, without rows. A *Client will do for r.
func Head(ctx context.Context, r interface {
	Rows(context.Context, RowsQuery) (*Rows, error)
}, p Partition) (*Header, error) {
	rows, err := r.Rows(ctx, RowsQuery{Partition: p, Filter: Filter{From: keys.OwnPrefix, To: keys.OwnPrefix}, Numbers: true})
	if err != nil {
		return nil, err
	}
	rows.Close()
	return rows.Header(), nil
}
