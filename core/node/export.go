package node

import (
	"bytes"
	"cmp"
	"context"
	"crypto/subtle"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/replica"
	"github.com/pegasuskv/pegasus/internal/basics/serving"
)

// ExportOptions bound the direct path to other clusters: package export.
type ExportOptions struct {
	// Token returns what a caller has to show; "" lets everybody in who reaches the port. None: "".
	Token func() (string, error)
	// CertificateNames are those of verified client certificates that do in place of the token.
	CertificateNames []string
	// Authorized reports that a request was already allowed by its caller's roles, and needs no Token.
	Authorized func(*http.Request) bool
	// BytesPerSecond is what all exports and digests of the node read together: 64 MiB.
	BytesPerSecond int
	// Parallel is how many requests are served at the same time: 4. The next ones are told to come back.
	Parallel int
	// MaxTime is how long one answer goes on: a snapshot keeps what was overwritten since from being dropped. 1 min.
	MaxTime time.Duration
	// Saver keeps the rows that seeds and repairs remove or replace. None: they are not kept.
	Saver RowSaver
	// Backlog compares a link's topic with what its target holds. None: such requests are refused.
	Backlog func(context.Context, *export.BacklogQuery) *export.Backlog
	// SaveBacklog is Backlog, and saves the rows that it counts in Unapplied. None: such requests are refused.
	SaveBacklog func(context.Context, *export.BacklogQuery) *export.Backlog
	Unapplied   RowSaver
	// Await calls start, and returns when done was called, or with an error when there is no more to wait for. Default: it blocks the goroutine until
	// ctx ends. A simulation lets the others go on.
	Await func(ctx context.Context, start func(done func())) error
}

func (o *ExportOptions) setDefaults() {
	o.BytesPerSecond = cmp.Or(o.BytesPerSecond, 64<<20)
	o.Parallel = cmp.Or(o.Parallel, 4)
	o.MaxTime = cmp.Or(o.MaxTime, time.Minute)
	if o.Await == nil {
		o.Await = await
	}
}

func await(ctx context.Context, start func(done func())) error {
	ended := make(chan struct{})
	start(func() { close(ended) })
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// exporter answers requests of package export.
type exporter struct {
	n     *Node
	opts  ExportOptions
	pace  *rate.Limiter
	slots chan struct{} // of capacity Parallel: one element for each request that is served
	// writes is the same for requests that write. They are apart, and short: a seed reads for as long as it writes.
	writes chan struct{}
	heads  chan struct{} // and for those that read no rows
	// lookups is the same for reads of row hashes and of named keys. A seed keeps one open for each target
	// partition while it holds a slot at its source, so two clusters that seed each other would deadlock
	// if these took slots too.
	lookups chan struct{}
}

func newExporter(n *Node, opts ExportOptions) *exporter {
	opts.setDefaults()
	return &exporter{
		n: n, opts: opts, pace: rate.NewLimiter(rate.Limit(opts.BytesPerSecond), paceBurst),
		slots: make(chan struct{}, opts.Parallel), writes: make(chan struct{}, writesPerRead*opts.Parallel),
		heads: make(chan struct{}, headsAtOnce), lookups: make(chan struct{}, lookupsAtOnce),
	}
}

func (e *exporter) pages() []Page {
	return []Page{
		{export.PathRows, "Rows of a partition, for other clusters (POST).", e.guard(e.lookups, e.serveRows)},
		{export.PathDigests, "Digests over ranges of a partition, for other clusters (POST).", e.guard(e.slots, e.serveDigests)},
		{export.PathHeads, "Log positions of the partitions of a table that this node leads, for other clusters (POST).", e.guard(e.heads, withQuery(e.serveHeads))},
		{export.PathSaved, "Rows that resyncs and repairs have removed on this node (POST).", e.guard(e.lookups, withQuery(e.serveSaved))},
		{export.PathBacklog, "What a link's topic has that its target has not applied (POST).", e.guard(e.lookups, withQuery(e.serveBacklog))},
		{export.PathSaveBacklog, "Saves the rows that a failover has left in a link's topic (POST).", e.guard(e.lookups, withQuery(e.serveBacklog))},
	}
}

const (
	// paceBurst is what may be read at once.
	paceBurst = 4 << 20
	// chunkBytes and chunkRows are what is read between two looks at the pace and the time.
	chunkBytes = 256 << 10
	chunkRows  = 4096
	// writesPerRead is how many requests that write are served for each one that reads.
	writesPerRead = 4
	// headsAtOnce is how many are served at the same time that ask where partitions stand.
	headsAtOnce = 16
	// lookupsAtOnce bounds exporter.lookups. Each holds about one frame.
	lookupsAtOnce = 1024
	// maxQueryBytes bounds the body of a request.
	maxQueryBytes = 32 << 20
	// exportWriteTimeout is how long a reader may take for one frame.
	exportWriteTimeout = time.Minute
)

// guard lets a request in that shows the token, while there is a slot.
func (e *exporter) guard(slots chan struct{}, serve func(w http.ResponseWriter, r *http.Request) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			w.Header().Set("Allow", http.MethodPost)
			refuseExport(w, http.StatusMethodNotAllowed, export.Failure{Error: "POST the request as JSON"})
			return
		}
		if err := e.authorised(r); err != nil {
			w.Header().Set("WWW-Authenticate", "Bearer")
			refuseExport(w, http.StatusUnauthorized, export.Failure{Error: err.Error()})
			return
		}
		if !takeSlot(w, slots) {
			return
		}
		defer func() { <-slots }()
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		if err := serve(w, r.WithContext(ctx)); err != nil {
			e.answerError(w, err)
		}
	})
}

// takeSlot takes a slot, or tells the caller to come back.
func takeSlot(w http.ResponseWriter, slots chan struct{}) bool {
	select {
	case slots <- struct{}{}:
		return true
	default:
		w.Header().Set("Retry-After", "1")
		refuseExport(w, http.StatusServiceUnavailable, export.Failure{Error: fmt.Sprintf("this node is at its limit of %d concurrent requests of this kind", cap(slots))})
		return false
	}
}

var errToken = errors.New("the token is missing or wrong: the link's token must match the one configured on this cluster's nodes, or its " +
	"certificate must be signed by one of their authorities and have a name in their export.certificate_names")

func (e *exporter) authorised(r *http.Request) error {
	if e.opts.Token == nil || e.certified(r.TLS) || e.opts.Authorized != nil && e.opts.Authorized(r) {
		return nil
	}
	want, err := e.opts.Token()
	if err != nil {
		e.n.log.Error("cannot read the export token; requests from other clusters are refused", "error", err)
		return errors.New("this node cannot read its token")
	}
	if want == "" {
		return nil
	}
	got, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !ok || subtle.ConstantTimeCompare([]byte(got), []byte(want)) != 1 {
		return errToken
	}
	return nil
}

func (e *exporter) certified(conn *tls.ConnectionState) bool {
	return conn != nil && len(conn.VerifiedChains) > 0 && slices.ContainsFunc(e.opts.CertificateNames, func(name string) bool {
		return conn.VerifiedChains[0][0].VerifyHostname(name) == nil
	})
}

func refuseExport(w http.ResponseWriter, status int, f export.Failure) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(f) // the caller may be gone; there is nobody else to tell
}

// badQuery is a request that cannot be answered, whoever is asked.
type badQuery struct{ err error }

func (b badQuery) Error() string { return b.err.Error() }

func (e *exporter) answerError(w http.ResponseWriter, err error) {
	var bad badQuery
	var notLeader *replica.NotLeaderError
	status, f := http.StatusServiceUnavailable, export.Failure{Error: err.Error()}
	switch {
	case errors.As(err, &bad):
		status = http.StatusBadRequest
	case errors.As(err, &notLeader):
		status = http.StatusMisdirectedRequest
		f.Leader, _ = e.n.opts.Book.ClientAddr(notLeader.Node)
	case errors.Is(err, errNoReplica):
		status = http.StatusMisdirectedRequest
	}
	refuseExport(w, status, f)
}

var errNoReplica = errors.New("this node has no replica of the partition")

// withQuery passes the decoded body of a request to its handler.
func withQuery[Q any](serve func(http.ResponseWriter, *http.Request, *Q) error) func(http.ResponseWriter, *http.Request) error {
	return func(w http.ResponseWriter, r *http.Request) error {
		q := new(Q)
		if err := readQuery(r, q); err != nil {
			return err
		}
		return serve(w, r, q)
	}
}

// readQuery decodes the body of a request.
func readQuery(r *http.Request, into any) error {
	d := json.NewDecoder(http.MaxBytesReader(nil, r.Body, maxQueryBytes))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return badQuery{fmt.Errorf("read the request: %w", err)}
	}
	return nil
}

func (e *exporter) group(p export.Partition) (Group, error) {
	if g := e.n.opts.Host.Find(p.ID()); g != nil {
		return g, nil
	}
	return nil, errNoReplica
}

// leading runs fn at the leader: under the lease, or after a quorum was asked.
func (e *exporter) leading(ctx context.Context, g Group, fn func(replica.View) error) error {
	err := g.TryRead(fn)
	if !errors.Is(err, replica.ErrNoLease) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	refusal, err := wait(ctx, e, g.Confirm)
	if err = cmp.Or(err, refusal); err != nil {
		return err
	}
	return g.ReadApplied(fn)
}

// source is a snapshot that is read for another cluster.
type source struct {
	snap   *engine.Snapshot
	header export.Header
	id     keys.PartitionID
	free   func()
}

// open takes a snapshot at the leader (X1). The sweep waits until it is closed.
func (e *exporter) open(ctx context.Context, p export.Partition) (*source, error) {
	g, err := e.group(p)
	if err != nil {
		return nil, err
	}
	s := &source{id: p.ID(), free: e.n.HoldSweep(p.ID())}
	var eng *engine.Engine
	err = e.leading(ctx, g, func(v replica.View) error {
		if s.snap != nil { // it is read a second time when the lease ran out meanwhile
			s.snap.Close()
		}
		eng = v.Engine()
		s.snap = eng.NewSnapshot()
		return nil
	})
	if err == nil {
		err = s.describe(e.n)
		size, _ := eng.Contents() // only for the progress of a sync
		s.header.Bytes = size.RowBytes
	}
	if err != nil {
		s.close()
		return nil, fmt.Errorf("partition %s: %w", p.ID(), err)
	}
	return s, nil
}

func (s *source) close() {
	if s.snap != nil {
		s.snap.Close()
	}
	s.free()
}

func (s *source) describe(n *Node) error {
	c, err := replica.ContentsOf(s.snap)
	if err != nil {
		return err
	}
	table := &c.Table
	s.header = export.Header{
		Version: export.Version, Cluster: n.opts.Host.ClusterID(), ClusterName: n.opts.Cluster, Table: s.id.Table, TableName: table.Name,
		Partition: s.id.Index, Partitions: c.Owner.Count, Linked: table.Linked, ReadOnly: table.ReadOnly, Restored: hlc.Timestamp(table.RestoredMicros),
		Applied: c.Applied.Index, HLC: c.Applied.HLC, Closed: c.Closed, Loading: c.Loading, Follows: c.Follows, SweptTo: c.SweptTo, Now: keys.ExpiryNow(n.opts.Clock()),
	}
	s.header.Incarnation = export.IncarnationOf(n.opts.Identity.ClusterUUID(), s.id.Table, table.CreateUnix)
	s.header.Salvaged, s.header.Fillable = c.Salvaged, c.Fillable
	s.header.Holes = c.Holes
	s.header.Trail = c.Trail
	s.header.DiskFull = n.handler.diskFull.Load()
	if c.Owner.Original < max(c.Owner.Count, table.PartitionCount) {
		s.header.OriginalPartitions, s.header.Splitting = c.Owner.Original, c.Owner.Count < table.PartitionCount
	}
	for _, st := range c.Streams {
		// X2: every record up to the index of the snapshot is contained, sent or not.
		at := st.Progress.Sent
		at.Index, at.Part = max(at.Index, c.Applied.Index), 0
		carries := ""
		if i := slices.IndexFunc(table.Streams, func(o metaapi.Stream) bool { return o.Name == st.Name }); i >= 0 {
			carries = table.Streams[i].Carries
		}
		s.header.Streams = append(s.header.Streams, export.StreamAt{Name: st.Name, Carries: carries, Position: at})
	}
	partitions := map[string]int32{}
	for _, seed := range c.Seeds {
		partitions[seed.Source.String()] = seed.Partitions
	}
	s.header.Seeds = c.Seeds
	for _, in := range c.Inbound {
		s.header.Inbound = append(s.header.Inbound, export.Inbound{
			Source: in.Source, Partitions: partitions[in.Source.String()], Position: in.Position, Closed: in.Closed, Trail: in.Trail,
			Loading: in.Lacks != 0 || s.header.Follows && len(in.Loads) > 0,
		})
	}
	return nil
}

// serveHeads answers for the partitions that this node leads under a lease.
func (e *exporter) serveHeads(w http.ResponseWriter, r *http.Request, q *export.HeadsQuery) error {
	if q.Refresh {
		e.n.Notify()
	}
	answer := export.Heads{Heads: []export.Header{}}
	for _, g := range e.n.opts.Host.All() {
		s := &source{id: g.ID().Partition, free: func() {}}
		if s.id.Table != q.Table {
			continue
		}
		err := g.TryRead(func(v replica.View) error {
			s.snap = v.Engine().NewSnapshot()
			return nil
		})
		if err == nil {
			err = s.describe(e.n)
		}
		s.close()
		if err == nil { // who does not lead is asked in vain; the caller misses the partition
			answer.Heads = append(answer.Heads, s.header)
		}
	}
	serving.JSON(w, http.StatusOK, answer)
	return nil
}

// walk calls fn for each row that the filter takes, and progress after each chunk with the key up to which everything was looked at. It ends
// early at the time limit; next is where to go on then, nil at the end. No iterator is open while it waits, for the pace or for the reader:
// a replica that is to be removed would wait too.
func (e *exporter) walk(ctx context.Context, s *source, f *export.Filter, fn func(key []byte, v mutation.Value) error, progress func(covered []byte) error) (next []byte, err error) {
	deadline := e.n.opts.Clock().Add(e.opts.MaxTime)
	for from := f.From; ; from = next {
		var read int
		if next, read, err = s.chunk(from, f, fn); err != nil || next == nil {
			return nil, err
		}
		if err := e.pace.WaitN(ctx, min(read, paceBurst)); err != nil {
			return nil, err
		}
		if err := progress(next); err != nil {
			return nil, err
		}
		if !e.n.opts.Clock().Before(deadline) {
			return next, nil
		}
	}
}

// chunk is one step of a walk.
func (s *source) chunk(from []byte, f *export.Filter, fn func(key []byte, v mutation.Value) error) (next []byte, read int, err error) {
	it, err := s.snap.NewIter(engine.IterOptions{Lower: from, Upper: f.To})
	if err != nil {
		return nil, 0, err
	}
	defer it.Close()
	rows := 0
	for it.First(); it.Valid(); it.Next() {
		if rows >= chunkRows || read >= chunkBytes {
			return bytes.Clone(it.Key()), read, nil
		}
		v, err := it.Value()
		if err != nil {
			return nil, 0, err
		}
		rows++
		read += len(it.Key()) + mutation.ValueHeaderBytes + len(v.Data)
		if f.Takes(it.Key(), v.Timetag) {
			if err := fn(it.Key(), v); err != nil {
				return nil, 0, err
			}
		}
	}
	return nil, read, it.Error()
}

// ask reads and checks a question into q and opens the partition that it is about, which stands in q. The caller closes what is returned.
func (e *exporter) ask(r *http.Request, q interface{ Check() error }, about *export.Partition) (*source, error) {
	if err := readQuery(r, q); err != nil {
		return nil, err
	}
	if err := q.Check(); err != nil {
		return nil, badQuery{err}
	}
	return e.open(r.Context(), *about)
}

func (e *exporter) serveRows(w http.ResponseWriter, r *http.Request) error {
	q := &export.RowsQuery{}
	s, err := e.ask(r, q, &q.Partition)
	if err != nil {
		return err
	}
	defer s.close()
	if !q.Numbers && len(q.Keys) == 0 {
		if !takeSlot(w, e.slots) {
			return nil
		}
		defer func() { <-e.slots }()
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	out := &exportAnswer{w: w, control: http.NewResponseController(w)}
	if err := e.writeRows(r, out, s, q); err != nil {
		e.n.log.Warn("export ended early", "partition", s.id.String(), "error", err)
	}
	return nil // the answer has begun: what went wrong stands at its end
}

func (e *exporter) writeRows(r *http.Request, out *exportAnswer, s *source, q *export.RowsQuery) error {
	if err := out.patience(); err != nil {
		return err
	}
	x, err := export.NewWriter(out, &s.header)
	if err != nil {
		return err
	}
	x.Negotiate(r.URL.Query())
	if len(q.Keys) > 0 {
		return e.writeKeys(r.Context(), out, x, s, q)
	}
	next, err := e.walk(r.Context(), s, &q.Filter,
		func(key []byte, v mutation.Value) error {
			if !q.Includes(key) {
				return nil
			}
			return x.Add(key, v, q.Numbers)
		},
		func(covered []byte) error {
			if x.Buffered() < export.FrameBytes && !out.idle(e.n.opts.Clock()) {
				return nil
			}
			if err := out.patience(); err != nil {
				return err
			}
			_, err := x.Flush(covered)
			return errors.Join(err, out.control.Flush())
		})
	if err != nil {
		return errors.Join(err, x.Fail(err))
	}
	return x.Close(next)
}

// writeKeys is writeRows for rows that are named.
func (e *exporter) writeKeys(ctx context.Context, out *exportAnswer, x *export.Writer, s *source, q *export.RowsQuery) error {
	for _, key := range q.Keys {
		if bytes.Compare(key, q.From) < 0 {
			continue
		}
		v, found, err := s.snap.Get(key)
		if err == nil && found && q.Filter.Takes(key, v.Timetag) {
			if err = e.pace.WaitN(ctx, min(len(key)+len(v.Data), paceBurst)); err == nil {
				err = x.Add(key, v, q.Numbers)
			}
		}
		if err == nil && x.Buffered() >= export.FrameBytes {
			if err = out.patience(); err == nil {
				_, err = x.Flush(append(bytes.Clone(key), 0))
			}
		}
		if err != nil {
			return errors.Join(err, x.Fail(err))
		}
	}
	return x.Close(nil)
}

// exportAnswer is an answer that may take as long as its reader makes progress.
type exportAnswer struct {
	w       http.ResponseWriter
	control *http.ResponseController
	last    time.Time
}

func (a *exportAnswer) Write(p []byte) (int, error) { return a.w.Write(p) }

// patience gives the reader its time for the next frame.
func (a *exportAnswer) patience() error { return a.allow(exportWriteTimeout) }

func (a *exportAnswer) allow(d time.Duration) error {
	err := a.control.SetWriteDeadline(time.Now().Add(d))
	if errors.Is(err, http.ErrNotSupported) {
		return nil
	}
	return err
}

// idle says whether nothing was written for so long that the reader should hear how far the walk is.
func (a *exportAnswer) idle(now time.Time) bool {
	if now.Sub(a.last) < time.Second {
		return false
	}
	a.last = now
	return true
}

var _ io.Writer = (*exportAnswer)(nil)

func (e *exporter) serveDigests(w http.ResponseWriter, r *http.Request) error {
	q := &export.DigestsQuery{}
	s, err := e.ask(r, q, &q.Partition)
	if err != nil {
		return err
	}
	defer s.close()
	ranges := newRanges(q)
	next, err := e.walk(r.Context(), s, &q.Filter, ranges.add, func([]byte) error { return nil })
	if err != nil {
		return fmt.Errorf("partition %s: %w", s.id, err)
	}
	serving.JSON(w, http.StatusOK, ranges.answer(s.header, next))
	return nil
}

// ranges collects digests by range and class.
type ranges struct {
	q       *export.DigestsQuery
	opts    digest.Options
	bounds  [][]byte // that are still to come
	done    []export.Range
	hashers map[int32]*digest.Hasher
	rows    int // of the range at hand
}

func newRanges(q *export.DigestsQuery) *ranges {
	q.RangeRows = cmp.Or(q.RangeRows, 65536)
	return &ranges{
		q: q, opts: digest.Options{AtSeconds: q.AtSeconds, Stored: q.Stored}, bounds: q.Bounds, hashers: map[int32]*digest.Hasher{},
	}
}

func (r *ranges) add(key []byte, v mutation.Value) error {
	for len(r.bounds) > 0 && bytes.Compare(key, r.bounds[0]) >= 0 {
		r.end(r.bounds[0])
		r.bounds = r.bounds[1:]
	}
	if len(r.q.Bounds) == 0 && r.rows >= r.q.RangeRows {
		r.end(bytes.Clone(key))
	}
	r.rows++
	class := int32(0)
	if r.q.Classes > 0 {
		class = keys.PartitionOf(keys.RouteHash(key), r.q.Classes)
	}
	h := r.hashers[class]
	if h == nil {
		h = digest.NewHasher(r.opts)
		r.hashers[class] = h
	}
	return h.Add(key, v)
}

// end closes the range at hand.
func (r *ranges) end(to []byte) {
	out := export.Range{To: to}
	for class := range max(1, r.q.Classes) {
		if h := r.hashers[class]; h != nil && h.Digest().Rows > 0 {
			out.Sums = append(out.Sums, export.SumOf(class, h.Digest()))
		}
	}
	clear(r.hashers)
	r.done, r.rows = append(r.done, out), 0
}

// answer closes the last ranges. A walk that ended early has none behind next.
func (r *ranges) answer(h export.Header, next []byte) *export.Digests {
	for next == nil && len(r.bounds) > 0 {
		r.end(r.bounds[0])
		r.bounds = r.bounds[1:]
	}
	for next != nil && len(r.bounds) > 0 && bytes.Compare(r.bounds[0], next) <= 0 {
		r.end(r.bounds[0])
		r.bounds = r.bounds[1:]
	}
	if n := len(r.done); next == nil || n == 0 || !bytes.Equal(r.done[n-1].To, next) {
		r.end(next)
	}
	return &export.Digests{Header: h, Ranges: r.done, Next: next}
}
