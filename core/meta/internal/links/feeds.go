package links

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// A change feed is stored only as a stream in its table's descriptor, so it survives a rebuild of
// the control plane.

// Feeds returns the status of all change feeds, by name.
func (l *Leader) Feeds() []admin.Feed {
	list := []admin.Feed{}
	for _, t := range l.Tables {
		for _, stream := range feedsOf(t) {
			list = append(list, l.feedStatus(t, &stream, false))
		}
	}
	slices.SortFunc(list, func(a, b admin.Feed) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// Feed returns the status of a change feed, with the report of each partition.
func (l *Leader) Feed(name string) (admin.Feed, error) {
	t, stream, err := l.feedNamed(name)
	if err != nil {
		return admin.Feed{}, err
	}
	return l.feedStatus(t, &stream, true), nil
}

func (s *Env) hasFeed(name string) bool {
	_, _, err := s.feedNamed(name)
	return err == nil
}

// feedNamed finds a feed and its table.
func (s *Env) feedNamed(name string) (*metaapi.Table, metaapi.Stream, error) {
	for _, t := range s.Tables {
		for _, stream := range t.Streams {
			if stream.Feed != nil && stream.Feed.Name == name {
				return t, stream, nil
			}
		}
	}
	return nil, metaapi.Stream{}, notFound("there is no feed %q", name)
}

// CheckNoFeeds fails if a table has a feed. Such a table must keep its name, because the feed's
// consumers would not notice the change.
func CheckNoFeeds(t *metaapi.Table) error {
	if list := feedsOf(t); len(list) > 0 {
		return fmt.Errorf("table %q has the change feed %s: run pegasus link rm %[2]s first", t.Name, list[0].Feed.Name)
	}
	return nil
}

func (l *Leader) feedStatus(t *metaapi.Table, s *metaapi.Stream, detail bool) admin.Feed {
	out := l.Monitor.SideStatus(t, metaapi.SideOut, s.Name, t.PartitionCount, detail)
	out.Generation = s.Generation
	out.Paused = s.Paused
	out.Retention = l.Monitor.Retention(t, s, out)
	f := admin.Feed{
		FeedPart: feedPart(t, s), TableID: t.ID, Paused: s.Paused, Out: *out, UnnamedGeneration: s.UnnamedGeneration(),
	}
	f.ResyncLoss, f.ResyncLossCode = l.resyncLoss(s, out)
	if s.Feed.PausedUnix != 0 {
		f.PausedAt = time.Unix(s.Feed.PausedUnix, 0).UTC()
	}
	return f
}

func feedPart(t *metaapi.Table, s *metaapi.Stream) admin.FeedPart {
	return admin.FeedPart{
		Name: s.Feed.Name, Table: t.Name, Snapshot: s.Feed.Snapshot, Spec: s.Feed.Spec,
		Stream: admin.LinkStream{
			Name: s.Name, Carries: s.Carries, RetainBytes: s.RetainBytes, RetainSeconds: s.RetainSeconds, Config: s.Config,
		},
	}
}

// putFeed adds a feed to the edit, or changes its settings. Its filter cannot change, because a new
// generation would skip the changes that are not published yet.
func (e *edit) putFeed(q *admin.FeedPart) error {
	CompactJSON(&q.Spec)
	CompactJSON(&q.Stream.Config)
	t, err := e.checkFeed(q)
	if err != nil {
		return fmt.Errorf("feed %q: %w", q.Name, err)
	}
	s := metaapi.Stream{
		Name: q.Stream.Name, Carries: q.Stream.Carries, RetainBytes: q.Stream.RetainBytes, RetainSeconds: q.Stream.RetainSeconds,
		Config: q.Stream.Config, Feed: &metaapi.Feed{Name: q.Name, Snapshot: q.Snapshot, Spec: q.Spec},
	}
	switch oldTable, old, notFoundErr := e.tx.feedNamed(q.Name); {
	case notFoundErr != nil:
		what := "table " + t.Name + ", without its existing rows"
		if q.Snapshot {
			what = "table " + t.Name + ", with a snapshot of its existing rows"
		}
		s.Generation, s.Feed.Named = uint32(e.nextNumber()), e.tx.hasVersion3() // Named: records name their cluster
		e.listChange("feed", q.Name, "add", what)
	case oldTable.ID != t.ID || old.Name != s.Name || old.Carries != s.Carries: // Carries is the filter
		return fmt.Errorf("feed %q: (table: %s, %s) cannot change to (table: %s, %s) while consumers read it: "+
			"add a feed with another name and topic, or run pegasus link rm %[1]s first", q.Name, oldTable.Name, old.Carries, t.Name, s.Carries)
	default:
		kept := *old.Feed
		kept.Spec = q.Spec
		s.Generation = old.Generation
		s.Paused = old.Paused
		s.Feed = &kept
		if sameJSON(old, s) {
			return nil
		}
		e.listChange("feed", q.Name, "change", "settings")
	}
	e.withNewFeeds[t.ID], e.changedTables[t.ID] = WithStream(e.table(t.ID), s), true
	return nil
}

func (e *edit) checkFeed(q *admin.FeedPart) (*metaapi.Table, error) {
	if err := checkName(q.Name); err != nil {
		return nil, invalid("%v", err)
	}
	switch {
	case q.Stream.Name != admin.FeedStream(q.Name) || q.Stream.RetainSeconds < 0 || q.Stream.CutEveryMS != 0:
		return nil, invalid("its stream must be named %s, and have no cuts and a retention of 0 seconds or more",
			admin.FeedStream(q.Name))
	case e.links[q.Name] != nil:
		return nil, fmt.Errorf("a link has this name: choose another")
	}
	if err := e.tx.RequireVersion(metaapi.Version2, "a change feed"); err != nil {
		return nil, err
	}
	return e.tx.ReadyTable(q.Table)
}

// table returns a table with the feeds that the edit has given it, nil if there is none.
func (e *edit) table(id int32) *metaapi.Table {
	if t := e.withNewFeeds[id]; t != nil {
		return t
	}
	return e.tx.Tables[id]
}

// PauseFeed pauses a feed, or resumes it if by is "".
func (tx *Tx) PauseFeed(name, by string) error {
	t, s, err := tx.feedNamed(name)
	isPaused, wantsPause := s.Paused != "", by != ""
	if err != nil || isPaused == wantsPause {
		return err
	}
	feed, action := *s.Feed, "resume"
	feed.PausedUnix = 0
	if wantsPause {
		feed.PausedUnix, action = tx.now.Unix(), "pause"
	}
	s.Paused, s.Feed = by, &feed
	tx.write.PutTable(WithStream(t, s))
	tx.log.Info("feeds: "+action+" feed", "name", name, "by", by)
	return nil
}

// resyncLoss says which deletes a resync of a feed would not publish, or is "". A partition stops
// when it has lost log. It also stops when it is recovered by force, which Feed.Recovered shows
// before any report does. Unless the resync continues to publish the log, it drops all unpublished
// deletes.
func (l *Leader) resyncLoss(s *metaapi.Stream, out *admin.LinkSide) (string, errcode.Code) {
	stopped, continuesLog := max(out.States[metaapi.FeedStopped], len(s.Feed.Recovered)), l.hasVersion3()
	switch {
	case stopped > 0 && continuesLog:
		loss := fmt.Sprintf("%d of %d partitions have stopped: consumers miss their lost changes, and get deletes only for rows that the topic still has",
			stopped, out.Partitions)
		if s.UnnamedGeneration() != 0 { // some records do not say which cluster has published them
			loss += "; rows last published below cluster version 3 get theirs only with --sole-publisher"
		}
		return loss, errcode.Other
	case !continuesLog:
		return admin.ResyncDropsDeletes, errcode.NotFinalized
	}
	return "", ""
}

// hasVersion3 reports whether all nodes have acknowledged cluster version 3. From then on, a feed's resync continues to
// publish the log, and each record names its cluster.
func (s *Env) hasVersion3() bool { return s.Acknowledged() >= metaapi.Version3 }

// ResyncFeed restarts a feed in a new generation, with a snapshot. That also ends a pause. If deletes would be lost, the
// operator must accept that by naming the current generation in q.AcceptLoss.
func (tx *Tx) ResyncFeed(name string, q *admin.FeedResync) error {
	t, s, err := tx.feedNamed(name)
	if err != nil {
		return err
	}
	feed, loss := *s.Feed, tx.feedStatus(t, &s, false).ResyncLoss
	feed.Snapshot = true
	feed.PausedUnix = 0
	feed.Recovered = nil
	feed.Resync = ""
	feed.SolePublisher = q.SolePublisher
	switch {
	case q.SolePublisher && !tx.hasVersion3(): // the flag needs a resync that reads the topic
		return refuse(wire.ErrInvalidVersion, "feed %q: %s", name, admin.SolePublisherNeedsVersion3)
	case q.AcceptLoss != 0 && q.AcceptLoss != s.Generation:
		return fmt.Errorf("feed %q is in generation %d, but the loss was accepted for generation %d: see pegasus link status %[1]s",
			name, s.Generation, q.AcceptLoss)
	case q.AcceptLoss == 0 && loss != "":
		return fmt.Errorf("feed %q: %s: run pegasus link resync %[1]s --yes, or send accept_loss: %[3]d",
			name, loss, s.Generation)
	case !tx.hasVersion3(): // the new generation begins at the end of the log
	case loss != "": // the operator has accepted the loss, so stopped partitions skip their lost log
		feed.Resync, feed.Accepted = metaapi.ResyncSkip, s.Generation
	default:
		feed.Resync = metaapi.ResyncContinue
	}
	if feed.Resync != "" { // Former keeps the last generation whose records do not name their cluster
		feed.Named, feed.Former = true, s.UnnamedGeneration()
	}
	s.Generation = NextGeneration(tx.LastGeneration(), tx.now)
	tx.write.PutRecords(s.Generation, tx.RemovedLinks())
	s.Paused = ""
	s.Feed = &feed
	tx.write.PutTable(WithStream(t, s))
	tx.log.Info("feeds: resync feed", "name", name, "generation", s.Generation, "by", linkrole.Attribution(q.By, q.Why), "loss", loss,
		"sole_publisher", q.SolePublisher)
	return nil
}

// StopFeeds stops the feeds in the partitions that are recovered by force, and so may have lost log.
func (tx *Tx) StopFeeds(recovered []keys.PartitionID) {
	for _, id := range tx.tableIDs() {
		t := tx.Tables[id]
		next := t
		for _, s := range feedsOf(t) {
			feed := *s.Feed
			for _, p := range recovered {
				if p.Table == id && !slices.Contains(feed.Recovered, p.Index) {
					feed.Recovered, s.Feed = append(slices.Clip(feed.Recovered), p.Index), &feed
					next = WithStream(next, s)
				}
			}
		}
		if next != t {
			tx.write.PutTable(next)
		}
	}
}

// RemoveFeed removes a change feed from its table.
func (tx *Tx) RemoveFeed(name string) error {
	t, s, err := tx.feedNamed(name)
	if err != nil {
		return err
	}
	next := *t
	next.Streams = slices.DeleteFunc(slices.Clone(t.Streams), func(o metaapi.Stream) bool { return o.Name == s.Name })
	tx.write.PutTable(&next)
	tx.log.Info("feeds: remove feed", "name", name)
	return nil
}
