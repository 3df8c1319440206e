// Package backlogjob saves the writes that a failover has left in Kafka, as soon as Kafka can be read.
// It then watches the topic while the link is fenced, because a writer that was cut off publishes late.
// It succeeds only after a whole pass that began after the watch had ended.
//
// The nodes keep the writes in files, which outlast the topic's retention and need nothing of the lost
// cluster. The job never changes the table: pegasus link undelete does.
package backlogjob

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// Kind is the kind of the job. It needs cluster version 4.
const Kind = "save-backlog"

const (
	// within is how long the job waits for Kafka, or for late writes: longer than any usual retention.
	within = 30 * 24 * time.Hour
	// grace is how long the job may make no progress after that, or after the removal of its link.
	grace = 10 * time.Minute
	// One request reads at most so much. The job stores its offset after each.
	requestBytes = 256 << 20
	requestTime  = 20 * time.Second

	minRetry, maxRetry = time.Second, 15 * time.Second
	// The pause between two looks for late writes grows up to about maxWatch.
	maxWatch = time.Minute
)

// The states of the job.
const saving, watching = "saving", "watching"

// Spec says where a failover has ended the streams of a link.
type Spec struct {
	Link    string   `json:"link"`
	Table   string   `json:"table"`
	TableID int32    `json:"table_id"`
	Streams []Stream `json:"streams"`
	Fence   int64    `json:"fence"` // the number of the failover
	// Topic is the one that the link had then.
	Topic string `json:"topic,omitempty"`
	// FailedOver is a time before the table was opened for writes.
	FailedOver time.Time `json:"failed_over,omitzero"`
	// Replaces is saved.Row.Replaces.
	Replaces map[uint8]hlc.Timestamp `json:"replaces,omitempty"`
}

// Stream is a source partition, and the position up to which the table has all its writes.
type Stream struct {
	Source stream.PartitionOf `json:"source"`
	After  stream.Position    `json:"after"`
}

// For returns the id and the spec of the job for a failover.
func For(target *handover.Site, lost handover.Table, held []handover.Origin, heads []export.Header) (id string, spec Spec) {
	spec = Spec{Link: target.Link.Name, Table: target.Table.Name, TableID: target.Table.ID, Fence: target.Link.GivenUps, FailedOver: time.Now()}
	spec.Replaces = replaceable(heads, lost.Cluster)
	if in := target.Link.Inbound; in != nil {
		if config, err := links.ParseInboundConfig(in.Config); err == nil { // else the nodes report it
			spec.Topic = config.Topic
		}
	}
	for _, o := range held {
		spec.Streams = append(spec.Streams, Stream{stream.PartitionOf{Cluster: lost.Cluster, Table: lost.ID, Partition: o.Partition}, o.Position})
	}
	return fmt.Sprintf("%s-%d-%d-%d", Kind, target.Link.GivenUps, spec.TableID, lost.Cluster), spec
}

// replaceable returns, for each cluster, a timestamp of its own that is below all its writes after the
// failover (S0). A lost cluster that is rebuilt forgets its clock, and its resync advances that only to this one's.
func replaceable(heads []export.Header, lost uint8) map[uint8]hlc.Timestamp {
	newest := map[uint8]hlc.Timestamp{}
	lower := func(cluster uint8, to hlc.Timestamp) {
		if old, known := newest[cluster]; !known || to < old {
			newest[cluster] = to
		}
	}
	for i := range heads {
		h, closed := &heads[i], heads[i].Vector()
		lower(h.Cluster, h.HLC)
		for _, in := range h.Inbound {
			lower(in.Source.Cluster, closed[in.Source.Cluster])
		}
	}
	for i := range heads {
		newest[lost] = max(newest[lost], hlc.Of(heads[i].HLC.Time().Add(forwardedWithin)))
	}
	return newest
}

// forwardedWithin covers the lost cluster's writes that a third one applies until it hears of the failover.
const forwardedWithin = 30 * time.Second

// Active is a job of Kind that has not ended.
type Active struct {
	Spec
	ID       string
	Watching bool // it has read the topic once
	Stuck    bool // its last attempt has failed
}

// ActiveAmong picks them from a cluster's jobs.
func ActiveAmong(jobs []admin.Job) (list []Active) {
	for _, j := range jobs {
		a := Active{ID: j.ID, Watching: j.State == watching, Stuck: j.Retry != ""}
		if j.Kind == Kind && !j.Ended() && json.Unmarshal(j.Spec, &a.Spec) == nil {
			list = append(list, a)
		}
	}
	return list
}

// state is the job's stored data.
type state struct {
	Began time.Time `json:"began"`
	// Children are the streams that have split off since. They follow Spec.Streams.
	Children []Stream `json:"children,omitempty"`
	Done     int      `json:"done"` // streams, in this pass
	// Reached has the offset at which the last pass has left each stream.
	Reached map[int]int64 `json:"reached,omitempty"`
	// Watching is set once the first pass has ended.
	Watching bool `json:"watching,omitempty"`
	// From and End are the offsets that are left of the next stream, nil before its first request.
	From *int64 `json:"from,omitempty"`
	End  *int64 `json:"end,omitempty"`
	Rows int64  `json:"rows"`
	// Incomplete is set if the source has had writes that Kafka cannot supply.
	Incomplete bool `json:"incomplete,omitempty"`
}

// Nodes are the data nodes of the cluster; a *direct.Cluster is one.
type Nodes interface {
	Table(ctx context.Context, name string) (direct.Table, error)
	Heads(ctx context.Context, t direct.Table, refresh bool) ([]export.Header, error)
	SaveBacklog(ctx context.Context, q export.BacklogQuery) (*export.Backlog, error)
	Close() error
}

// Worker is the job.Worker of Kind.
type Worker struct {
	Open func(context.Context) (Nodes, error)
	// Link reads a link of this cluster.
	Link func(ctx context.Context, name string) (admin.Link, error)
	// Passes, if set, paces the passes of all jobs together.
	Passes *rate.Limiter
}

// Check implements job.Worker.
func (Worker) Check(raw json.RawMessage) error {
	var spec Spec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return fmt.Errorf("read the spec: %w", err)
	}
	if spec.Link == "" || spec.Table == "" || len(spec.Streams) == 0 ||
		slices.ContainsFunc(spec.Streams, func(s Stream) bool { return s.Source.Partition < 0 }) {
		return errors.New(`the spec needs a "link", a "table" and "streams" of its source's partitions`)
	}
	return nil
}

// Undo implements job.Worker. The rows that were saved stay.
func (Worker) Undo(context.Context, *job.Handle) error { return nil }

// Run implements job.Worker.
func (w Worker) Run(ctx context.Context, h *job.Handle) error {
	r := &run{Worker: w, journal: h}
	if err := r.load(h.Spec(), h.Data()); err != nil {
		return fmt.Errorf("%w: read job %s: %w", job.ErrHopeless, h.ID(), err)
	}
	return r.finish(ctx)
}

type run struct {
	Worker
	state
	spec    Spec
	journal handover.Journal

	link admin.Link // as last read, zero if it was removed
	last bool       // this pass began after the watch had ended
	// graceFrom is when the job began to run, last made progress, or last had its link.
	graceFrom time.Time
}

func (r *run) load(spec, data []byte) error {
	if err := json.Unmarshal(spec, &r.spec); err != nil || data == nil {
		return err
	}
	return json.Unmarshal(data, &r.state)
}

func (r *run) streams() []Stream { return slices.Concat(r.spec.Streams, r.Children) }

// finish retries for as long as the link exists: Kafka and disk space can come back.
func (r *run) finish(ctx context.Context) error {
	r.Began = cmp.Or(r.Began, time.Now())
	if r.Reached == nil {
		r.Reached = map[int]int64{}
	}
	if err := r.store(ctx); err != nil {
		return err
	}
	r.graceFrom = time.Now()
	for backoff := (retry.Backoff{}); ; {
		if r.Passes != nil && retry.Sleep(ctx, r.Passes.Reserve().Delay()) != nil {
			return context.Cause(ctx)
		}
		err := r.saveAll(ctx)
		if err == nil && r.last {
			r.report(r.result())
			return nil
		}
		if errors.Is(err, errRemoved) && (time.Since(r.graceFrom) >= grace || errors.Is(err, client.ErrTableNotFound)) {
			return fmt.Errorf("%w. The job has saved %s for pegasus link undelete %s. Any others in Kafka are LOST",
				err, units.Plural(r.Rows, "row write"), r.spec.Table)
		}
		longest := maxRetry
		r.journal.Retrying(err)
		if r.Watching {
			longest = maxWatch
		}
		pause := backoff.Next(minRetry, longest) // on average: the jobs of a site all begin together
		if retry.Sleep(ctx, pause/4+retry.Jitter(pause)) != nil {
			return context.Cause(ctx)
		}
	}
}

var errRemoved = errors.New("the link was removed, and its topic cannot be read")

// readLink also decides whether a pass is the last one.
func (r *run) readLink(ctx context.Context) error {
	k, err := r.Link(ctx, r.spec.Link)
	if err != nil && !admin.Refused(err, http.StatusNotFound) {
		return err
	}
	if k.TableID != 0 && k.TableID != r.spec.TableID { // a later link has the name
		k = admin.Link{}
	}
	r.link = k
	if k.Inbound != nil {
		r.graceFrom = time.Now()
	}
	if k.TableID == r.spec.TableID { // a pair renames tables that have links
		r.spec.Table = k.Table
	}
	over := !r.spec.inEffect(&k) || time.Since(r.Began) >= within
	r.last = over && (r.last || r.Done == 0 && r.End == nil)
	return nil
}

// resumed is export.BacklogQuery.Resumed for a stream, by the header of a partition that receives it.
func (r *run) resumed(h *export.Header, source stream.PartitionOf) *export.Inbound {
	if s := h.SeedOf(source); s != nil && s.Done && s.Number >= r.link.Seed && !h.Received(source).Position.Ended() {
		return &export.Inbound{Source: source, Position: s.Position, Closed: s.Closed}
	}
	return nil
}

// inEffect reports whether a link still has the failover's fence, or a repeat of it.
func (s *Spec) inEffect(k *admin.Link) bool {
	return k.HasFencedPeer() && k.Inbound != nil && (k.GivenUps == s.Fence || k.Failovers != nil && slices.Contains(k.Failovers.Repeats, s.Fence))
}

func (r *run) report(why string) {
	all := int64(len(r.streams()))
	r.journal.Progress(all, all, "partitions", why)
}

func (r *run) store(ctx context.Context) error {
	left := max(0, within-time.Since(r.Began)) + grace
	if r.Watching {
		why := r.result() + ". Watching for late writes until the failback, or the removal of link " + r.spec.Link
		r.report(why)
		return r.journal.Enter(ctx, watching, left, why, &r.state)
	}
	why := "saving the writes that the failover of link " + r.spec.Link + " has left in Kafka"
	r.journal.Progress(int64(r.Done), int64(len(r.streams())), "partitions", why)
	return r.journal.Enter(ctx, saving, left, why, &r.state)
}

// saveAll makes one pass over the streams, or the rest of one. A watch that finds nothing stores nothing.
func (r *run) saveAll(ctx context.Context) error {
	if err := r.readLink(ctx); err != nil {
		return err
	}
	if err := r.saveStreams(ctx); err != nil && r.link.Inbound == nil {
		return fmt.Errorf("%w: %w", errRemoved, err)
	} else if err != nil {
		return err
	}
	r.Done = 0
	if r.Watching || r.last {
		return nil
	}
	r.Watching = true
	return r.store(ctx)
}

func (r *run) saveStreams(ctx context.Context) error {
	nodes, err := r.Open(ctx)
	if err != nil {
		return err
	}
	defer nodes.Close()
	table, err := nodes.Table(ctx, r.spec.Table)
	if err == nil && table.ID != r.spec.TableID {
		err = fmt.Errorf("%w: another table has replaced %s since the failover", client.ErrTableNotFound, table.Name)
	}
	var heads []export.Header // once the link applies its source again
	for err == nil && r.Done < len(r.streams()) {
		if heads == nil && r.link.Inbound != nil && !r.link.PeerIsLost() {
			if heads, err = nodes.Heads(ctx, table, false); err != nil {
				return err
			}
		}
		before := r.result()
		if err = r.saveSome(ctx, nodes, table, heads); err == nil && (!r.Watching || r.result() != before) {
			r.journal.Retrying(nil)
			heads, err = nil, cmp.Or(r.store(ctx), r.readLink(ctx)) // a long pass may outlast a failback
		}
	}
	return err
}

// saveSome makes one request. Repeating it saves rows twice, which does no harm.
func (r *run) saveSome(ctx context.Context, nodes Nodes, table direct.Table, heads []export.Header) error {
	s := r.streams()[r.Done]
	if offset, again := r.Reached[r.Done]; again && r.From == nil {
		r.From = &offset
	}
	q := export.BacklogQuery{
		Partition: export.Partition{Table: table.ID, Partition: s.Source.Partition % table.Partitions}, Link: r.spec.Link, Source: s.Source,
		Held: map[int32]stream.Position{0: s.After}, Targets: 1, From: r.From, End: r.End,
		CountBytes: requestBytes, WithinMS: requestTime.Milliseconds(), FailedOver: r.spec.FailedOver, Topic: r.spec.Topic,
		Replaces: r.spec.Replaces,
	}
	if len(heads) > 0 {
		q.Resumed = r.resumed(&heads[int(s.Source.Partition)%len(heads)], s.Source)
	}
	b, err := nodes.SaveBacklog(ctx, q)
	if err != nil || b.Unknown != "" {
		r.End = nil // Kafka may come back with fewer records
		if err == nil {
			err = errors.New(b.Unknown)
		}
		return err
	}
	r.graceFrom = time.Now()
	r.advance(s, b)
	return nil
}

// advance takes the answer to a request for the current stream.
func (r *run) advance(s Stream, b *export.Backlog) {
	r.Rows, r.Incomplete = r.Rows+b.Rows, r.Incomplete || b.Gap || b.Forked || b.Loads > 0 || b.Uncounted < 0
	for _, count := range b.Splits {
		child := Stream{s.Source, stream.ChildStart(b.Last.Generation)}
		child.Source.Partition += count / 2
		if !slices.ContainsFunc(r.streams(), func(o Stream) bool { return o.Source == child.Source }) {
			r.Children = append(r.Children, child)
		}
	}
	r.From, r.End = nil, nil
	switch {
	case b.Uncounted > 0:
		r.From, r.End = new(b.End-b.Uncounted), &b.End
	case b.Uncounted < 0: // Kafka has lost records, and reuses their offsets: read the stream again
		delete(r.Reached, r.Done)
	default:
		r.Reached[r.Done] = b.End
		r.Done++
	}
}

func (r *run) result() string {
	since := cmp.Or(r.spec.FailedOver, r.Began).UTC().Format(time.RFC3339)
	text := fmt.Sprintf("saved %s from Kafka: pegasus link undelete %s --since %s restores them", units.Plural(r.Rows, "row write"), r.spec.Table, since)
	if r.Rows == 0 {
		text = "found no row write in Kafka that table " + r.spec.Table + " lacks"
	}
	if r.Incomplete {
		text += ". Other writes may be LOST: the topic has a gap, a bulk load or a rollback of the source, or records of another cluster"
	}
	return text
}
