package linker

import (
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
)

// Reports returns the state of the node's appliers and publishers, for the control plane.
func (l *Linker) Reports() []metaapi.LinkReport {
	list := l.appliers.Reports()
	for i := range list {
		l.seeds.Report(&list[i])
		l.loading(&list[i])
	}
	statuses := l.publishers.Status()
	list = slices.Grow(list, len(statuses))
	for _, st := range statuses {
		list = append(list, l.published(&st))
	}
	return list
}

func (l *Linker) published(st *stream.Status) metaapi.LinkReport {
	r := metaapi.LinkReport{
		Side: metaapi.SideOut, Name: st.Name, Partition: keys.PartitionID{Table: st.Source.Table, Index: st.Source.Partition}, Partitions: st.Source.Partitions,
		State: st.State, Why: st.Why, Index: st.Confirmed.Scanned, ReadIndex: st.Read, ReachedMicros: uint64(st.Reached), LagMS: st.Lag.Milliseconds(),
		Bytes: st.Bytes, Records: st.Records, Throttled: st.Throttled, Generation: st.Generation, Settled: st.Settled,
		Discarded: st.Discarded(), Code: st.Code,
	}
	if at, err := l.archive.LastError(st.Source.Table, st.Name); err != nil {
		r.LastError, r.LastErrorUnixMS = err.Error(), at.UnixMilli()
	}
	switch {
	case st.State == stream.StateGap: // the target has to resync
		r.State, r.Why = metaapi.LinkRunning, ""
		r.LastError, r.LastErrorUnixMS = st.Why, discardedAt(st)
		if strings.HasPrefix(st.Name, archive.StreamPrefix) {
			r.LastError = "the log has a gap: " + st.Gap.Reason + "; run pegasus backup create, unless a backup was made since"
		}
	case r.Discarded && st.State != stream.StateStopped:
		r.LastError, r.LastErrorUnixMS = discardedText(st), discardedAt(st)
	case st.State == stream.StateFailing:
		r.LastError, r.LastErrorUnixMS = st.Why, st.Since.UnixMilli()
	}
	g := l.opts.Host.Group(r.Partition)
	if g == nil || st.State == stream.StateStopped { // which retains no log
		return r
	}
	if s := g.Status(); s.Applied > st.Confirmed.Scanned && st.Confirmed.Scanned > 0 {
		held := stream.State{Progress: st.Confirmed, Archived: st.Archived}
		r.BehindEntries, r.HeldBytes = s.Applied-st.Confirmed.Scanned, g.LogBytesBehind(held.Released())
	}
	return r
}

// discardedAt dates a stream's gap. One that has no time of its own looks new after each restart.
func discardedAt(st *stream.Status) (unixMS int64) {
	if st.Gap.At == 0 {
		return st.Since.UnixMilli()
	}
	return st.Gap.At.Time().UnixMilli()
}

// discardedText describes a stream that has lost log, and has published nothing since.
func discardedText(st *stream.Status) string {
	text := "the log was discarded (" + st.Gap.Reason + "), so "
	if st.State == stream.StateFailing {
		text = st.Why + "; " + text
	}
	if strings.HasPrefix(st.Name, archive.StreamPrefix) {
		return text + "the archive will have a gap: run pegasus backup create once it works again"
	}
	return text + "the target will need a resync"
}
