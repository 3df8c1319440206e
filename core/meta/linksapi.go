package meta

import (
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// linkRoutes adds the routes for links, feeds and remote clusters.
func (s *Service) linkRoutes(a api) {
	s.feedRoutes(a)
	s.pairRoutes(a)
	get(a, admin.RemotesRoute, func(l *leading, _ *http.Request) (admin.RemoteList, outcome) {
		list := []admin.Remote{}
		for _, name := range sortedKeys(l.state.remotes) {
			list = append(list, *l.state.remotes[name])
		}
		return admin.RemoteList{Remotes: list}, done
	})
	change(a, admin.RemoveRemoteRoute, func(tx *tx, r *http.Request, _ none) (none, outcome) {
		return nil, tx.forgetRemote(r.PathValue("remote"))
	})
	get(a, admin.LinksRoute, func(l *leading, _ *http.Request) (admin.LinkList, outcome) {
		list := []admin.Link{}
		for _, name := range sortedKeys(l.state.links) {
			list = append(list, l.apiLink(l.state.links[name], false))
		}
		return admin.LinkList{Links: list, Removed: l.state.settings.RemovedLinks}, done
	})
	get(a, admin.PeerWordRoute, func(l *leading, r *http.Request) (admin.PeerWord, outcome) {
		id, err := strconv.ParseUint(r.PathValue("id"), 10, 8)
		if err != nil {
			return admin.PeerWord{}, failed(wire.ErrInvalidParameters, "cluster id: %v", err)
		}
		if out := l.admitPeer(r.PathValue("id"), r.FormValue("cluster")); !out.ok() {
			return admin.PeerWord{}, out
		}
		return l.peerWord(uint8(id)), done
	})
	serve(a, routes.As[linksBody, admin.ChangeList](admin.PutLinksRoute), s.servePutLinks)
	get(a, admin.LinkRoute, func(l *leading, r *http.Request) (admin.Link, outcome) {
		k, out := l.state.linkNamed(r.PathValue("link"))
		if !out.ok() {
			return admin.Link{}, out
		}
		return l.apiLink(k, true), done
	})
	serve(a, admin.RemoveLinkRoute, s.serveRemoveLink)
	onLink(a, admin.PauseLinkRoute, func(t *linkrole.Table, link string, q *admin.Because) error {
		t.Pause(link, linkrole.Attribution(q.By, q.Why))
		return nil
	})
	onLink(a, admin.ResumeLinkRoute, func(t *linkrole.Table, link string, _ *none) error {
		t.Pause(link, "")
		return nil
	})
	change(a, admin.TurnLinkRoute, apiTurn)
	onLink(a, admin.GiveUpLinkRoute, (*linkrole.Table).SetFence)
	serve(a, admin.FenceRoute, s.serveFence)
	onLink(a, admin.YieldLinkRoute, (*linkrole.Table).RollBack)
	onLink(a, admin.SeedLinkRoute, (*linkrole.Table).Resync)
	onLink(a, admin.ResolveLinkRoute, (*linkrole.Table).Resolve)
	onLink(a, admin.BindLinkRoute, (*linkrole.Table).Bind)
	change(a, admin.RenewLinkRoute, func(tx *tx, r *http.Request, q admin.Renew) (none, outcome) {
		return nil, tx.renewStreams(r.PathValue("link"), &q)
	})
	change(a, admin.AcceptLinkClockRoute, func(tx *tx, r *http.Request, q admin.AcceptClock) (none, outcome) {
		return nil, tx.acceptClock(r.PathValue("link"), &q)
	})
	change(a, admin.UnlinkTableRoute, func(tx *tx, r *http.Request, _ none) (none, outcome) {
		return nil, tx.unlinkTable(r.PathValue("table"))
	})
}

func (l *leading) apiLink(k *link, detail bool) admin.Link {
	out := l.rolesOf(k.TableID).Describe(k.Name)
	l.state.describePair(k, &out)
	if out.Point = l.links.apiPoint(k); out.Role != nil {
		out.Role.Holds = l.leases.roleUntil(k.Name).After(l.opts.Now())
	}
	if detail {
		out.DecidedFor = k.DecidedFor
	}
	if out.TableRole.Peer == "" && l.rivals(&out) {
		out.TableRole.Peer, out.TableRole.PeerOlder = admin.RoleWriter, true
	}
	if l.opts.PeerRefusal != nil {
		out.CredentialsRefused = l.opts.PeerRefusal(k.Remote)
	}
	t := l.state.tables[k.TableID]
	if t == nil {
		return out
	}
	l.links.describeClock(k, t, &out)
	if k.Stream != nil {
		out.Out = l.links.linkSide(t, metaapi.SideOut, k.Stream.Name, t.PartitionCount, detail)
		for _, s := range t.Streams {
			if s.Name == k.Stream.Name {
				out.Out.Generation, out.Out.Paused = s.Generation, s.Paused
				out.Out.Retention = l.links.retention(t, &s, out.Out)
			}
		}
	}
	if k.Inbound != nil {
		out.In = l.links.linkSide(t, metaapi.SideIn, k.Name, 0, detail)
		out.In.Paused = k.Paused
	}
	out.Automatic = l.witnesses.status(k, out.In)
	return out
}

// linkMonitor combines the nodes' reports on streams into lag, retention, consistent points
// (points.go) and the progress of drains (drain.go). Its only state is plans.
type linkMonitor struct {
	*tenure
	nodes *liveness
	parts *partitionTracker
	// reported is witnesses.reported.
	reported func(*failoverGroup) []*link

	plans map[string]*pointPlan // by link, as of the last planPoints
}

func newLinkMonitor(t *tenure, nodes *liveness, parts *partitionTracker) *linkMonitor {
	return &linkMonitor{tenure: t, nodes: nodes, parts: parts, plans: map[string]*pointPlan{}}
}

// linkSide summarizes the reports of one side of a link. partitions is the expected count, 0 = as
// reported.
func (lm *linkMonitor) linkSide(t *metaapi.Table, side metaapi.LinkSide, name string, partitions int32, detail bool) *admin.LinkSide {
	reports := lm.linkReports(t, side, name)
	for _, r := range reports {
		partitions = max(partitions, r.Partitions, r.Partition+1)
	}
	out := &admin.LinkSide{Name: name, Partitions: int(partitions), States: map[string]int{}, State: admin.LinkUnreported}
	syncing := 0
	for i := range partitions {
		r := reports[i]
		if r == nil && side == metaapi.SideIn && ancestorOf(reports, i, partitions) != nil {
			continue
		}
		if r == nil {
			r = &admin.LinkReport{Partition: i, Side: string(side), Name: name, State: admin.LinkUnreported, Why: "no node has reported it recently"}
		}
		addReport(out, r)
		if out.Sync, syncing = out.Sync.Plus(r.Sync), syncing+r.SyncPartitions; detail {
			out.Reports = append(out.Reports, *r)
		}
	}
	if out.Sync = out.Sync.Among(syncing, out.States[admin.LinkRunning], out.Partitions); out.Worst != nil {
		out.State = out.Worst.State
	}
	return out
}

// ancestorOf returns the report of the source partition whose stream still carries the keys of
// partition, one of count, because a split is not applied yet. It returns nil if there is none.
func ancestorOf(reports map[int32]*admin.LinkReport, partition, count int32) (oldest *admin.LinkReport) {
	for count > 1 && count%2 == 0 {
		count /= 2
		if r := reports[partition%count]; r != nil && r.Partitions == count && count <= partition {
			oldest = r
		}
	}
	return oldest
}

func addReport(s *admin.LinkSide, r *admin.LinkReport) {
	s.States[r.State]++
	if r.Throttled {
		s.Throttled++
	}
	s.LagMS = max(s.LagMS, r.LagMS)
	s.Bytes, s.Records, s.Mutations, s.Conflicts = s.Bytes+r.Bytes, s.Records+r.Records, s.Mutations+r.Mutations, s.Conflicts+r.Conflicts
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
	// A discarded log comes before any later error.
	if last := s.LastError; r.LastError != "" && (last == nil || r.Discarded && !last.Discarded ||
		r.Discarded == last.Discarded && r.LastErrorUnixMS > last.LastErrorUnixMS) {
		s.LastError = r
	}
}

// linkReports returns one report per partition of a side: that of the partition's leader, or else
// the most advanced one.
func (lm *linkMonitor) linkReports(t *metaapi.Table, side metaapi.LinkSide, name string) map[int32]*admin.LinkReport {
	out := map[int32]*admin.LinkReport{}
	byLeader := map[int32]bool{}
	now := lm.opts.Now()
	for _, id := range lm.state.nodeIDs() {
		seen := lm.nodes.last(id)
		if seen == nil || !seen.heard || !lm.nodes.alive(id) {
			continue
		}
		for _, r := range seen.links[t.ID] {
			if r.Side != side || r.Name != name || r.Partition.Index < 0 || r.Partition.Index >= lm.opts.MaxPartitions {
				continue
			}
			if staleReport(t, r) {
				continue
			}
			here := keys.PartitionID{Table: t.ID, Index: r.Partition.Index % max(1, t.PartitionCount)}
			p := lm.parts.last(here)
			got, led := newLinkReport(r, id), p != nil && p.node == id
			if r.LagMS != 0 || r.ReachedMicros != 0 { // otherwise the lag is unknown, and must not look small
				got.LagMS += now.Sub(seen.at).Milliseconds()
			}
			old, oldLed := out[got.Partition], byLeader[got.Partition]
			if old == nil || led && !oldLed || led == oldLed && got.ReachedMicros > old.ReachedMicros {
				out[got.Partition], byLeader[got.Partition] = got, led
			}
		}
	}
	return out
}

// staleReport reports whether r is from another generation of its stream, or from before its link's
// latest resync request. Older releases report a generation only for feeds.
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

// retention returns what is left of a stream's retention limits.
func (lm *linkMonitor) retention(t *metaapi.Table, s *metaapi.Stream, side *admin.LinkSide) *admin.Retention {
	out := &admin.Retention{Unknown: side.States[admin.LinkUnreported] > 0}
	held, most, spent := map[uint32]uint64{}, uint64(0), false
	for _, r := range lm.linkReports(t, metaapi.SideOut, s.Name) {
		held[r.Node] += r.HeldBytes
		most, spent = max(most, held[r.Node]), spent || r.Discarded || r.State == metaapi.FeedStopped
	}
	left := func(n int64) *int64 {
		if spent {
			n = 0
		}
		return new(max(0, n))
	}
	if s.RetainBytes > 0 {
		out.BytesLeft = left(int64(s.RetainBytes) - int64(most))
	}
	if s.RetainSeconds > 0 && side.State != metaapi.LinkCatchingUp { // while catching up the log is released, so the lag is no measure
		out.SecondsLeft = left(s.RetainSeconds - side.LagMS/1000)
	}
	return out
}
