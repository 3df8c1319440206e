package links

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// Monitor combines the nodes' reports on streams into lag, retention and consistent points.
type Monitor struct {
	*Env
	plans  map[string]*pointPlan // by link, as of the last planPoints
	leases *Leases
}

// SideStatus summarizes the reports of one side of a link: SideOut publishes, and SideIn receives. partitions is the
// expected count of source partitions, 0 = as reported. detail adds the report of each.
func (lm *Monitor) SideStatus(t *metaapi.Table, side metaapi.LinkSide, name string, partitions int32, detail bool) *admin.LinkSide {
	reports := lm.linkReports(t, side, name)
	for _, r := range reports {
		partitions = max(partitions, r.Partitions, r.Partition+1)
	}
	out := &admin.LinkSide{Name: name, Partitions: int(partitions), States: map[string]int{}, State: admin.LinkUnreported}
	syncing := 0 // source partitions whose sync is running
	for i := range partitions {
		r := reports[i]
		if r == nil && side == metaapi.SideIn && ancestorOf(reports, i, partitions) != nil {
			continue // no report is missing: the child of a split has no applier until the split is applied
		}
		if r == nil {
			r = &admin.LinkReport{Partition: i, Side: string(side), Name: name, State: admin.LinkUnreported, Why: "no node has reported it recently"}
		}
		addReport(out, r)
		out.Sync, syncing = out.Sync.Plus(r.Sync), syncing+r.SyncPartitions
		if detail {
			out.Reports = append(out.Reports, *r)
		}
	}
	// Among extends the progress of the running syncs to the finished and waiting ones.
	out.Sync = out.Sync.Among(syncing, out.States[admin.LinkRunning], out.Partitions)
	if out.Worst != nil {
		out.State = out.Worst.State
	}
	return out
}

// inboundStatus summarizes the reports on what a table receives by a link.
func (lm *Monitor) inboundStatus(t *metaapi.Table, link string) *admin.LinkSide {
	return lm.SideStatus(t, metaapi.SideIn, link, 0, false)
}

// ancestorOf returns the report of the source partition whose stream still carries the keys of
// partition, one of count, because a split is not applied yet. It returns nil if there is none.
func ancestorOf(reports map[int32]*admin.LinkReport, partition, count int32) (oldest *admin.LinkReport) {
	for count > 1 && count%2 == 0 {
		count /= 2
		// The parent must still report the earlier count. A partition below that count would be its own parent.
		if r := reports[partition%count]; r != nil && r.Partitions == count && count <= partition {
			oldest = r
		}
	}
	return oldest
}

// addReport adds the report of one partition to the summary of its side, which keeps the worst state and the oldest time.
func addReport(s *admin.LinkSide, r *admin.LinkReport) {
	s.States[r.State]++
	if r.Throttled {
		s.Throttled++
	}
	s.LagMS = max(s.LagMS, r.LagMS)
	s.Bytes += r.Bytes
	s.Records += r.Records
	s.Mutations += r.Mutations
	s.Conflicts += r.Conflicts
	s.BehindEntries, s.HeldBytes = s.BehindEntries+r.BehindEntries, s.HeldBytes+r.HeldBytes
	reached := time.Time{}
	if r.ReachedMicros != 0 {
		reached = time.UnixMicro(int64(r.ReachedMicros)).UTC()
	}
	if s.Worst == nil || reached.Before(s.Reached) {
		s.Reached = reached
	}
	if s.Worst == nil || linkverdict.IsWorse(r, s.Worst) {
		s.Worst = r
	}
	// The newest error is shown, but one for which log was discarded outranks all others.
	if last := s.LastError; r.LastError != "" && (last == nil || r.Discarded && !last.Discarded ||
		r.Discarded == last.Discarded && r.LastErrorUnixMS > last.LastErrorUnixMS) {
		s.LastError = r
	}
}

// linkReports returns one report per partition of a side: that of the partition's leader, or else
// the most advanced one.
func (lm *Monitor) linkReports(t *metaapi.Table, side metaapi.LinkSide, name string) map[int32]*admin.LinkReport {
	out := map[int32]*admin.LinkReport{}
	byLeader := map[int32]bool{}
	for r := range lm.Nodes.Reports(t) {
		if r.Side != side || r.Name != name || staleReport(t, r.LinkReport) {
			continue
		}
		got := newLinkReport(r.LinkReport, r.Node)
		if r.LagMS != 0 || r.ReachedMicros != 0 { // otherwise the lag is unknown, and must not look small
			got.LagMS += r.Age.Milliseconds()
		}
		// A report has the index at the source. A target reads partition p at its own partition p modulo its count.
		local := keys.PartitionID{Table: t.ID, Index: r.Partition.Index % max(1, t.PartitionCount)}
		leads := lm.Nodes.LastLeader(local) == r.Node
		old, oldLeads := out[got.Partition], byLeader[got.Partition]
		if old == nil || leads && !oldLeads || leads == oldLeads && got.ReachedMicros > old.ReachedMicros {
			out[got.Partition], byLeader[got.Partition] = got, leads
		}
	}
	return out
}

// staleReport reports whether r is from another generation of its stream, or from before its link's latest resync
// request: a target reports its sync id (Seed) as the generation. Older releases report 0, except for feeds.
func staleReport(t *metaapi.Table, r *metaapi.LinkReport) bool {
	if r.Side == metaapi.SideIn {
		return r.Generation != 0 && slices.ContainsFunc(t.Inbound, func(in metaapi.Inbound) bool { return in.Link == r.Name && uint32(in.Seed) != r.Generation })
	}
	return r.Generation != 0 && slices.ContainsFunc(t.Streams, func(s metaapi.Stream) bool { return s.Name == r.Name && s.Generation != r.Generation })
}

// newLinkReport converts a report in a heartbeat for the API.
func newLinkReport(r *metaapi.LinkReport, node keys.NodeID) *admin.LinkReport {
	return &admin.LinkReport{
		Side: string(r.Side), Name: r.Name, Partition: r.Partition.Index, Partitions: r.Partitions, Node: uint32(node),
		State: r.State, Why: r.Why, Code: r.Code, Index: r.Index, ReadIndex: r.ReadIndex, ScannedIndex: r.ScannedIndex,
		QueuedBytes: r.QueuedBytes, Unread: r.Unread,
		ReachedMicros: r.ReachedMicros, LagMS: r.LagMS, BehindEntries: r.BehindEntries, HeldBytes: r.HeldBytes,
		Bytes: r.Bytes, Records: r.Records, Mutations: r.Mutations, Conflicts: r.Conflicts, SinceUnixMS: r.SinceUnixMS,
		LastError: r.LastError, LastErrorUnixMS: r.LastErrorUnixMS, Point: r.Point, Ahead: r.Ahead, Cuts: r.Cuts,
		Generation: r.Generation, Settled: r.Settled, Throttled: r.Throttled, Discarded: r.Discarded,
		Sync: admin.SyncProgress{Bytes: r.SyncedBytes, TotalBytes: r.SyncTotalBytes, BytesPerSecond: r.SyncBytesPerSecond}, SyncPartitions: r.SyncPartitions,
	}
}

// Retention returns what is left of a stream's retention limits. The limit in bytes applies to each node. Nothing is left
// once a partition has discarded log, or its feed has stopped.
func (lm *Monitor) Retention(t *metaapi.Table, s *metaapi.Stream, side *admin.LinkSide) *admin.Retention {
	out := &admin.Retention{Unknown: side.States[admin.LinkUnreported] > 0}
	retained := map[uint32]uint64{}
	mostOnOneNode := uint64(0)
	exhausted := false
	for _, r := range lm.linkReports(t, metaapi.SideOut, s.Name) {
		retained[r.Node] += r.HeldBytes
		mostOnOneNode, exhausted = max(mostOnOneNode, retained[r.Node]), exhausted || r.Discarded || r.State == metaapi.FeedStopped
	}
	left := func(n int64) *int64 {
		if exhausted {
			n = 0
		}
		return new(max(0, n))
	}
	if s.RetainBytes > 0 {
		out.BytesLeft = left(int64(s.RetainBytes) - int64(mostOnOneNode))
	}
	if s.RetainSeconds > 0 && side.State != metaapi.LinkCatchingUp { // while catching up the log is released, so the lag is no measure
		out.SecondsLeft = left(s.RetainSeconds - side.LagMS/1000)
	}
	return out
}

// toleratedSkew is how far ahead of their clocks nodes always accept timestamps.
const toleratedSkew = 2 * time.Second

// describeClock adds to out how far a link's timestamps are ahead of this cluster's clock. Nodes refuse them, unless an
// operator or a failover has accepted timestamps up to a later time.
func (lm *Monitor) describeClock(k *Link, t *metaapi.Table, out *admin.Link) {
	now, newest := lm.Now(), uint64(0)
	note := func(side metaapi.LinkSide, name string) {
		for _, r := range lm.linkReports(t, side, name) {
			newest = max(newest, r.ReachedMicros)
		}
	}
	if k.Stream != nil {
		note(metaapi.SideOut, k.Stream.Name)
	}
	if k.Inbound != nil {
		note(metaapi.SideIn, k.Name)
	}
	for _, t := range lm.Tables { // a node has one clock for all tables
		if accepted := TimeOf(t.ClockAcceptedMicros); accepted.After(now) && accepted.After(out.ClockAccepted) {
			out.ClockAccepted = accepted
		}
	}
	if ahead := TimeOf(newest).Sub(now); ahead > toleratedSkew {
		out.ClockAheadMS, out.ClockRefused = ahead.Milliseconds(), TimeOf(newest).After(out.ClockAccepted)
	}
}
