package meta

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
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

func (s *Service) feedRoutes(a api) {
	get(a, admin.FeedsRoute, func(l *leading, _ *http.Request) (admin.FeedList, outcome) {
		list := []admin.Feed{}
		for _, t := range l.state.tables {
			for _, stream := range feedsOf(t) {
				list = append(list, l.streams().apiFeed(t, &stream, false))
			}
		}
		slices.SortFunc(list, func(a, b admin.Feed) int { return strings.Compare(a.Name, b.Name) })
		return admin.FeedList{Feeds: list}, done
	})
	get(a, admin.FeedRoute, func(l *leading, r *http.Request) (admin.Feed, outcome) {
		t, stream, out := l.state.feedNamed(r.PathValue("feed"))
		if !out.ok() {
			return admin.Feed{}, out
		}
		return l.streams().apiFeed(t, &stream, true), done
	})
	change(a, admin.RemoveFeedRoute, func(tx *tx, r *http.Request, _ none) (none, outcome) {
		return nil, tx.removeFeed(r.PathValue("feed"))
	})
	change(a, admin.PauseFeedRoute, func(tx *tx, r *http.Request, q admin.Because) (none, outcome) {
		return nil, tx.pauseFeed(r.PathValue("feed"), linkrole.Attribution(q.By, q.Why))
	})
	change(a, admin.ResumeFeedRoute, func(tx *tx, r *http.Request, _ none) (none, outcome) {
		return nil, tx.pauseFeed(r.PathValue("feed"), "")
	})
	change(a, admin.ResyncFeedRoute, func(tx *tx, r *http.Request, q admin.FeedResync) (none, outcome) {
		return nil, tx.resyncFeed(r.PathValue("feed"), &q)
	})
}

// feedsOf lists the change feeds of a table.
func feedsOf(t *metaapi.Table) []metaapi.Stream {
	return slices.DeleteFunc(slices.Clone(t.Streams), func(s metaapi.Stream) bool { return s.Feed == nil })
}

// unlinked lists the streams of a table that belong to no link.
func unlinked(t *metaapi.Table) []metaapi.Stream {
	list := append(standing(t), feedsOf(t)...)
	sortStreams(list)
	return list
}

// feedNamed finds a feed and its table.
func (s *state) feedNamed(name string) (*metaapi.Table, metaapi.Stream, outcome) {
	for _, t := range s.tables {
		for _, stream := range t.Streams {
			if stream.Feed != nil && stream.Feed.Name == name {
				return t, stream, done
			}
		}
	}
	return nil, metaapi.Stream{}, failed(wire.ErrObjectNotFound, "there is no feed %q", name)
}

// withoutFeeds fails if a table has a feed. Such a table must keep its name, because the feed's
// consumers would not notice the change.
func withoutFeeds(t *metaapi.Table) outcome {
	if list := feedsOf(t); len(list) > 0 {
		return failed(wire.ErrInvalidState, "table %q has the change feed %s: run pegasus link rm %[2]s first", t.Name, list[0].Feed.Name)
	}
	return done
}

func (ss streamStatus) apiFeed(t *metaapi.Table, s *metaapi.Stream, detail bool) admin.Feed {
	out := ss.monitor.Side(t, metaapi.SideOut, s.Name, t.PartitionCount, detail)
	out.Generation = s.Generation
	out.Paused = s.Paused
	out.Retention = ss.monitor.Retention(t, s, out)
	f := admin.Feed{
		FeedPart: feedPart(t, s), TableID: t.ID, Paused: s.Paused, Out: *out, UnnamedGeneration: s.UnnamedGeneration(),
	}
	f.ResyncLoss, f.ResyncLossCode = ss.resyncLoss(s, out)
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
func (e *linkEdit) putFeed(q *admin.FeedPart) outcome {
	compact(&q.Spec)
	compact(&q.Stream.Config)
	t, out := e.checkFeed(q)
	if !out.ok() {
		return failed(out.code, "feed %q: %s", q.Name, out.hint)
	}
	s := metaapi.Stream{
		Name: q.Stream.Name, Carries: q.Stream.Carries, RetainBytes: q.Stream.RetainBytes, RetainSeconds: q.Stream.RetainSeconds,
		Config: q.Stream.Config, Feed: &metaapi.Feed{Name: q.Name, Snapshot: q.Snapshot, Spec: q.Spec},
	}
	switch owner, old, known := e.tx.state().feedNamed(q.Name); {
	case !known.ok():
		what := "table " + t.Name + ", without its existing rows"
		if q.Snapshot {
			what = "table " + t.Name + ", with a snapshot of its existing rows"
		}
		s.Generation, s.Feed.Named = uint32(e.number()), e.tx.state().continuesFeeds()
		e.note("feed", q.Name, "add", what)
	case owner.ID != t.ID || old.Name != s.Name || old.Carries != s.Carries:
		return failed(wire.ErrInvalidState, "feed %q: (table: %s, %s) cannot change to (table: %s, %s) while consumers read it: "+
			"add a feed with another name and topic, or run pegasus link rm %[1]s first", q.Name, owner.Name, old.Carries, t.Name, s.Carries)
	default:
		kept := *old.Feed
		kept.Spec = q.Spec
		s.Generation = old.Generation
		s.Paused = old.Paused
		s.Feed = &kept
		before, _ := json.Marshal(old) // cannot fail: plain fields and valid JSON
		after, _ := json.Marshal(s)
		if bytes.Equal(before, after) {
			return done
		}
		e.note("feed", q.Name, "change", "settings")
	}
	e.fed[t.ID], e.touched[t.ID] = withStream(e.table(t.ID), s), true
	return done
}

func (e *linkEdit) checkFeed(q *admin.FeedPart) (*metaapi.Table, outcome) {
	if err := checkLinkName(q.Name); err != nil {
		return nil, failed(wire.ErrInvalidParameters, "%v", err)
	}
	switch {
	case q.Stream.Name != admin.FeedStream(q.Name) || q.Stream.RetainSeconds < 0 || q.Stream.CutEveryMS != 0:
		return nil, failed(wire.ErrInvalidParameters, "its stream must be named %s, and have no cuts and a retention of 0 seconds or more",
			admin.FeedStream(q.Name))
	case e.links[q.Name] != nil:
		return nil, failed(wire.ErrInvalidState, "a link has this name: choose another")
	}
	if err := e.tx.l.requireVersion(metaapi.Version2, "a change feed"); err != nil {
		return nil, failed(wire.ErrInvalidVersion, "%v", err)
	}
	return e.tx.named(q.Table)
}

// table returns a table with the feeds that the edit has given it, nil if there is none.
func (e *linkEdit) table(id int32) *metaapi.Table {
	if t := e.fed[id]; t != nil {
		return t
	}
	return e.tx.state().tables[id]
}

// pauseFeed pauses a feed, or resumes it if by is "".
func (tx *tx) pauseFeed(name, by string) outcome {
	t, s, out := tx.state().feedNamed(name)
	if !out.ok() || (s.Paused == "") == (by == "") {
		return out
	}
	feed, action := *s.Feed, "resume"
	feed.PausedUnix = 0
	if by != "" {
		feed.PausedUnix, action = tx.now.Unix(), "pause"
	}
	s.Paused, s.Feed = by, &feed
	tx.putTable(withStream(t, s))
	tx.l.log.Info("feeds: "+action+" feed", "name", name, "by", by)
	return done
}

// resyncLoss says which deletes a resync of a feed would not publish, or is "".
func (ss streamStatus) resyncLoss(s *metaapi.Stream, out *admin.LinkSide) (string, errcode.Code) {
	stopped, continues := max(out.States[metaapi.FeedStopped], len(s.Feed.Recovered)), ss.state.continuesFeeds()
	switch {
	case stopped > 0 && continues:
		loss := fmt.Sprintf("%d of %d partitions have stopped: consumers miss their lost changes, and get deletes only for rows that the topic still has",
			stopped, out.Partitions)
		if s.UnnamedGeneration() != 0 {
			loss += "; rows last published below cluster version 3 get theirs only with --sole-publisher"
		}
		return loss, errcode.Other
	case !continues:
		return admin.ResyncDropsDeletes, errcode.NotFinalized
	}
	return "", ""
}

// continuesFeeds reports whether all nodes know metaapi.Feed.Resync and the fields after it.
func (s *state) continuesFeeds() bool { return s.version.Acknowledged >= metaapi.Version3 }

// resyncFeed restarts a feed in a new generation, with a snapshot. That also ends a pause.
func (tx *tx) resyncFeed(name string, q *admin.FeedResync) outcome {
	t, s, out := tx.state().feedNamed(name)
	if !out.ok() {
		return out
	}
	feed, loss := *s.Feed, tx.l.streams().apiFeed(t, &s, false).ResyncLoss
	feed.Snapshot = true
	feed.PausedUnix = 0
	feed.Recovered = nil
	feed.Resync = ""
	feed.SolePublisher = q.SolePublisher
	switch {
	case q.SolePublisher && !tx.state().continuesFeeds():
		return failed(wire.ErrInvalidVersion, "feed %q: %s", name, admin.SolePublisherNeedsVersion3)
	case q.AcceptLoss != 0 && q.AcceptLoss != s.Generation:
		return failed(wire.ErrInvalidState, "feed %q is in generation %d, but the loss was accepted for generation %d: see pegasus link status %[1]s",
			name, s.Generation, q.AcceptLoss)
	case q.AcceptLoss == 0 && loss != "":
		return failed(wire.ErrInvalidState, "feed %q: %s: run pegasus link resync %[1]s --yes, or send accept_loss: %[3]d",
			name, loss, s.Generation)
	case !tx.state().continuesFeeds():
	case loss != "":
		feed.Resync, feed.Accepted = metaapi.ResyncSkip, s.Generation
	default:
		feed.Resync = metaapi.ResyncContinue
	}
	if feed.Resync != "" {
		feed.Named, feed.Former = true, s.UnnamedGeneration()
	}
	s.Generation = tx.nextGeneration()
	s.Paused = ""
	s.Feed = &feed
	tx.putTable(withStream(t, s))
	tx.l.log.Info("feeds: resync feed", "name", name, "generation", s.Generation, "by", linkrole.Attribution(q.By, q.Why), "loss", loss,
		"sole_publisher", q.SolePublisher)
	return done
}

// stopFeeds marks partitions that are recovered by force in the feeds of their tables.
func (tx *tx) stopFeeds(recovered []keys.PartitionID) {
	for _, id := range tx.state().tableIDs() {
		t := tx.state().tables[id]
		next := t
		for _, s := range feedsOf(t) {
			feed := *s.Feed
			for _, p := range recovered {
				if p.Table == id && !slices.Contains(feed.Recovered, p.Index) {
					feed.Recovered, s.Feed = append(slices.Clip(feed.Recovered), p.Index), &feed
					next = withStream(next, s)
				}
			}
		}
		if next != t {
			tx.putTable(next)
		}
	}
}

func (tx *tx) removeFeed(name string) outcome {
	t, s, out := tx.state().feedNamed(name)
	if !out.ok() {
		return out
	}
	next := *t
	next.Streams = slices.DeleteFunc(slices.Clone(t.Streams), func(o metaapi.Stream) bool { return o.Name == s.Name })
	tx.putTable(&next)
	tx.l.log.Info("feeds: remove feed", "name", name)
	return done
}
