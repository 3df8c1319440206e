package replica

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/raft/v3"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/stream"
)

// The applied state of a partition's streams: one metadata key for each outgoing stream, and one
// for each source partition. docs/formats/engine.md describes the records.

// Prefixes of metadata keys. They are part of the on-disk format.
const (
	ownStream = "stream/" // + name of the stream: JSON
	ownFrom   = "from/"   // + stream.PartitionOf: position, see appendAdvance
)

// streamSet is the applied state of the outgoing streams, sorted by name.
type streamSet []stream.State

func (set streamSet) find(name string) (int, bool) {
	return slices.BinarySearchFunc(set, name, func(s stream.State, name string) int { return strings.Compare(s.Name, name) })
}

// noHold is the result of held when no stream needs any of the log.
const noHold = 1<<64 - 1

// held is the index up to which no stream needs the log.
func (set streamSet) held() uint64 {
	index := uint64(noHold)
	for i := range set {
		index = min(index, set[i].Released())
	}
	return index
}

// storedStream is the JSON under a stream's metadata key. In a log entry, a new Gap lacks From
// and To, and a new Archived lacks UpTo: they depend on the entry's index, and apply fills them in.
type storedStream struct {
	Generation uint32          `json:"generation"`
	Sent       place           `json:"sent"`
	Scanned    uint64          `json:"scanned"`
	Gap        *storedGap      `json:"gap,omitempty"`
	Archived   *storedArchived `json:"archived,omitempty"`
	// Of change feeds only.
	Feed     *stream.ChangeFeed `json:"feed,omitempty"`
	Backfill uint64             `json:"backfill,omitempty"`
	Next     []byte             `json:"backfill_next,omitempty"`
	Receipt  stream.Receipt     `json:"receipt,omitzero"`
}

type storedArchived struct {
	Reason string        `json:"reason"`
	UpTo   uint64        `json:"up_to,omitempty"`
	Since  hlc.Timestamp `json:"since_micros"`
}

type place struct {
	Epoch uint32 `json:"epoch"`
	Index uint64 `json:"index"`
	Part  uint32 `json:"part,omitempty"`
}

type storedGap struct {
	Reason string        `json:"reason"`
	From   *place        `json:"from,omitempty"`
	To     *place        `json:"to,omitempty"`
	Since  hlc.Timestamp `json:"since_micros,omitempty"`
	At     hlc.Timestamp `json:"at_micros,omitempty"`
}

func placeOf(p stream.Position) place { return place{Epoch: p.Epoch, Index: p.Index, Part: p.Part} }

func (p place) at(generation uint32) stream.Position {
	return stream.Position{Generation: generation, Epoch: p.Epoch, Index: p.Index, Part: p.Part}
}

func encodeStream(s stream.State) []byte {
	out := storedStream{Generation: s.Generation, Sent: placeOf(s.Progress.Sent), Scanned: s.Progress.Scanned}
	out.Feed = s.ChangeFeed
	out.Backfill = s.Progress.Backfill.Number
	out.Next = []byte(s.Progress.Backfill.Next)
	out.Receipt = s.Progress.Receipt
	if s.Gap != nil {
		out.Gap = &storedGap{Reason: s.Gap.Reason, Since: s.Gap.Since, At: s.Gap.At}
		if s.Gap.To != (stream.Position{}) {
			from, to := placeOf(s.Gap.From), placeOf(s.Gap.To)
			out.Gap.From, out.Gap.To = &from, &to
		}
	}
	if s.Archived != nil {
		out.Archived = (*storedArchived)(s.Archived)
	}
	return mustJSON(out)
}

// decodeStream also accepts the forms in log entries, where Gap.To or Archived.UpTo is zero.
func decodeStream(name string, raw []byte) (stream.State, error) {
	var in storedStream
	if err := json.Unmarshal(raw, &in); err != nil {
		return stream.State{}, fmt.Errorf("record of stream %q: %w", name, err)
	}
	s := stream.State{Name: name, Generation: in.Generation, Progress: stream.Progress{Sent: in.Sent.at(in.Generation), Scanned: in.Scanned}}
	s.ChangeFeed, s.Progress.Backfill = in.Feed, stream.Cursor{Number: in.Backfill, Next: string(in.Next)}
	s.Progress.Receipt = in.Receipt
	if in.Gap != nil {
		s.Gap = &stream.Gap{Reason: in.Gap.Reason, Since: in.Gap.Since, At: in.Gap.At}
		if in.Gap.From != nil && in.Gap.To != nil {
			s.Gap.From, s.Gap.To = in.Gap.From.at(in.Generation), in.Gap.To.at(in.Generation)
		}
	}
	s.Archived = (*stream.Archived)(in.Archived)
	return s, nil
}

// advance is the position record of a source partition: its stored position (to), and the position
// that the last entry advanced from.
type advance struct {
	from, to stream.Position
	closed   hlc.Timestamp
	set      bool         // to was stored without checking from
	refused  int64        // resyncs up to this number are refused, see Received.Seed; 0 = none
	trail    stream.Trail // of the source's history that the rows are from; zero = not known
}

// refuses reports whether the resync with this number was requested before the source was fenced off.
func (a *advance) refuses(number int64) bool { return a.refused != 0 && number <= a.refused }

const (
	advanceVersion = 1
	advanceSet     = 1 // flag
	advanceRefused = 2 // flag: refused follows
	advanceTrail   = 4 // flag: the trail's index follows, and then its timelines
	advanceBytes   = 2 + 8 + 2*stream.PositionBytes
)

func appendAdvance(dst []byte, a advance) []byte {
	var flags byte
	if a.set {
		flags = advanceSet
	}
	if a.refused != 0 {
		flags |= advanceRefused
	}
	if !a.trail.Timelines.IsZero() {
		flags |= advanceTrail
	}
	dst = append(dst, advanceVersion, flags)
	dst = binary.BigEndian.AppendUint64(dst, uint64(a.closed))
	dst = stream.AppendPosition(stream.AppendPosition(dst, a.to), a.from)
	if a.refused != 0 {
		dst = binary.BigEndian.AppendUint64(dst, uint64(a.refused))
	}
	if flags&advanceTrail != 0 {
		dst = append(binary.BigEndian.AppendUint64(dst, a.trail.Index), a.trail.Timelines.Bytes()...)
	}
	return dst
}

func parseAdvance(raw []byte) (advance, error) {
	switch {
	case len(raw) == 0:
		return advance{}, errors.New("position record is empty")
	case raw[0] != advanceVersion:
		return advance{}, fmt.Errorf("position record has format version %d, this build reads %d: upgrade this node", raw[0], advanceVersion)
	case len(raw) < advanceBytes:
		return advance{}, fmt.Errorf("position record of %d bytes, want %d or more", len(raw), advanceBytes)
	case raw[1]&^(advanceSet|advanceRefused|advanceTrail) != 0:
		return advance{}, fmt.Errorf("position record has unknown flags 0x%02x", raw[1])
	}
	a := advance{
		set: raw[1]&advanceSet != 0, closed: hlc.Timestamp(be64(raw[2:])),
		to: stream.ParsePosition(raw[10:]), from: stream.ParsePosition(raw[10+stream.PositionBytes:]),
	}
	want := advanceBytes
	if raw[1]&advanceRefused != 0 {
		want += 8
	}
	if raw[1]&advanceTrail != 0 && len(raw) > want+8 {
		timelines, err := stream.DecodeTimelines(raw[want+8:])
		if err != nil {
			return advance{}, fmt.Errorf("position record: %w", err)
		}
		a.trail, raw = stream.Trail{Timelines: timelines, Index: be64(raw[want:])}, raw[:want]
	} else if raw[1]&advanceTrail != 0 {
		return advance{}, fmt.Errorf("position record of %d bytes lacks its timelines", len(raw))
	}
	if len(raw) != want {
		return advance{}, fmt.Errorf("position record of %d bytes, want %d", len(raw), want)
	}
	if want > advanceBytes {
		a.refused = int64(be64(raw[advanceBytes:]))
	}
	return a, nil
}

// parseFrom reads the name of a position record.
func parseFrom(name string) (stream.PartitionOf, error) {
	src, err := stream.ParsePartitionOf(name)
	if err != nil {
		return src, fmt.Errorf("position record: %w", err)
	}
	return src, nil
}

// setTable applies a table descriptor. Streams that are new or have a new generation start after
// this entry, and streams that the descriptor omits end.
func (a *applier) setTable(raw []byte) error {
	table, err := parseTable(raw)
	if err != nil {
		return err
	}
	p := a.edit()
	p.table = table
	var next []stream.State
	for _, named := range table.Streams {
		if slices.ContainsFunc(next, func(s stream.State) bool { return s.Name == named.Name }) {
			continue
		}
		i, ok := p.streams.find(named.Name)
		if ok && p.streams[i].Generation >= named.Generation {
			next = append(next, p.streams[i])
			continue
		}
		s := newStream(&named, a.epoch(), a.index)
		if ok {
			s = resyncedFeed(&named, &p.streams[i], s)
		}
		next = append(next, s)
		a.batch.PutOwn(ownStream+s.Name, encodeStream(s))
	}
	slices.SortFunc(next, func(s, t stream.State) int { return strings.Compare(s.Name, t.Name) })
	old := p.streams
	p.streams = next
	for _, s := range old {
		if _, ok := p.streams.find(s.Name); !ok {
			a.batch.DeleteOwn(ownStream + s.Name)
		}
	}
	a.stopRecoveredFeeds()
	return nil
}

// startStream returns the state of a stream that starts after index.
func startStream(name string, generation, epoch uint32, index uint64) stream.State {
	at := stream.Position{Generation: generation, Epoch: epoch, Index: index}
	return stream.State{Name: name, Generation: generation, Progress: stream.Progress{Sent: at, Scanned: index}}
}

// afterGap returns the state of a stream whose unsent entries up to index were discarded.
func afterGap(s *stream.State, reason string, epoch uint32, index uint64) stream.State {
	next := startStream(s.Name, s.Generation, epoch, index)
	next.Gap, next.ChangeFeed = &stream.Gap{Reason: reason, From: s.Progress.Sent, To: next.Progress.Sent}, s.ChangeFeed
	if atGap(s) {
		next.Gap.Since = s.Gap.Since
	}
	return next
}

// atGap reports whether a stream has sent nothing since its last gap.
func atGap(s *stream.State) bool { return s.Gap != nil && s.Gap.To == s.Progress.Sent }

// epoch returns the partition's stream epoch at the entry that is being applied.
func (a *applier) epoch() uint32 { return epochOf(a.conf()) }

// epochOf returns the epoch that a partition's stream records carry. It starts at 1.
func epochOf(c conf) uint32 { return uint32(c.Epoch-c.Repairs) + 1 }

// setStream applies a stream's progress, a gap, or a switch to the log archive. The record is
// ignored if, since it was proposed, the stream has ended or has a new generation. Its progress is
// also ignored if the position was forced past it.
func (a *applier) setStream(name string, raw []byte) error {
	want, err := decodeStream(name, raw)
	if err != nil {
		return err
	}
	i, ok := a.meta.streams.find(name)
	if !ok || a.meta.streams[i].Generation != want.Generation {
		return nil
	}
	s := a.meta.streams[i]
	progress := follows(want.Progress, s.Progress) && want.Progress.Scanned < a.index
	if progress {
		s.Progress = want.Progress
		if s.ChangeFeed != nil {
			s.ChangeFeed = s.ChangeFeed.Advanced(s.Progress.Backfill)
		}
	}
	switch {
	case want.Gap != nil && want.Gap.To == (stream.Position{}):
		next := afterGap(&s, want.Gap.Reason, a.epoch(), a.index)
		next.Gap.Since, next.Gap.At = cmp.Or(next.Gap.Since, want.Gap.Since), want.Gap.At
		if atGap(&s) { // merge the two
			next.Gap.From = s.Gap.From
		}
		a.g.logger.Warn("stream has a gap", "stream", name, "reason", next.Gap.Reason, "from", next.Gap.From.String(), "to", next.Gap.To.String())
		s = next
	case want.Archived != nil && want.Archived.UpTo == 0:
		s.Archived = &stream.Archived{Reason: want.Archived.Reason, UpTo: a.index, Since: want.Archived.Since}
		a.g.logger.Info("log no longer retained for a stream, which continues from the log archive", "stream", name, "reason", s.Archived.Reason,
			"from", s.Progress.Scanned+1, "to", a.index)
	case !progress:
		return nil
	case s.Archived != nil && s.Progress.Scanned >= s.Archived.UpTo:
		s.Archived = nil
	}
	a.edit().streams[i] = s
	a.batch.PutOwn(ownStream+name, encodeStream(s))
	return nil
}

// follows reports whether p is ahead of old, and behind it in no respect.
func follows(p, old stream.Progress) bool {
	return p != old && p.Sent.Compare(old.Sent) >= 0 && p.Scanned >= old.Scanned && p.Backfill.Compare(old.Backfill) >= 0
}

const recoveredByForce = "the partition was recovered by force"

// breakStreams makes every stream continue after a gap, in the epoch of c. Entries that only the
// other members had are lost, although sinks may have received them.
func breakStreams(e *engine.Engine, b *engine.Batch, c conf) error {
	p, err := readMetadata(e)
	if err != nil {
		return err
	}
	for _, s := range p.streams {
		next := afterGap(&s, recoveredByForce, epochOf(c), c.Index)
		b.PutOwn(ownStream+s.Name, encodeStream(next))
	}
	return nil
}

// setPosition applies a position record, which the leader has checked against all earlier entries.
func (a *applier) setPosition(name string, raw []byte) error {
	src, err := parseFrom(name)
	if err != nil {
		return err
	}
	next, err := parseAdvance(raw)
	if err != nil {
		return err
	}
	if err := a.edit().links.advance(src, next); err != nil {
		return err
	}
	a.batch.PutOwn(ownFrom+name, raw)
	return nil
}

// Serving reports whether this member can publish now: it leads, has applied an entry of its term,
// and holds a lease. It also returns that term.
func (g *Group) Serving() (term uint64, ok bool) {
	s := g.soft.Load()
	return s.term, s.role == raft.StateLeader && s.ready && g.leaseCheck() == nil
}

// Streams returns the applied state of the partition's outgoing streams, sorted by name.
func (g *Group) Streams() []stream.State { return slices.Clone(g.meta.Load().streams) }

// LogBytesBehind estimates the bytes of log after index, which are those retained for a stream at
// that index. The log may retain earlier entries for other reasons.
func (g *Group) LogBytesBehind(index uint64) uint64 { return g.log.BytesAfter(index) }

// ConfirmStream records how far a sink has acknowledged a stream. The leader's next tick entry makes
// that the stream's progress. Older positions and other generations are ignored.
func (g *Group) ConfirmStream(name string, generation uint32, p stream.Progress) {
	g.ConfirmFeed(anyTerm, name, generation, p)
}

// GiveUpStream reports that neither the log nor an archive has an entry that a stream must publish.
// The next tick entry declares a gap, unless the term has changed or the stream has passed the entry.
func (g *Group) GiveUpStream(name string, generation uint32, index uint64, reason string) {
	g.streams.giveUp(name, givenUp{generation: generation, term: g.soft.Load().term, index: index, reason: reason})
}

// OnApplied registers fn for the life of the group. The applier calls it after each batch of
// entries; it must neither block nor call the group.
func (g *Group) OnApplied(fn func()) { g.streams.subscribe(fn) }
