package links

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// StandingStreams returns the standalone streams of a table, such as log archives, which belong to no link or feed.
func StandingStreams(t *metaapi.Table) (list []metaapi.Stream) {
	for _, s := range t.Streams {
		if s.Standing {
			list = append(list, s)
		}
	}
	return list
}

// SortStreams sorts streams by name.
func SortStreams(list []metaapi.Stream) {
	slices.SortFunc(list, func(a, b metaapi.Stream) int { return strings.Compare(a.Name, b.Name) })
}

// WithStream returns a copy of a table in which s is added, or replaces the stream of its name.
func WithStream(t *metaapi.Table, s metaapi.Stream) *metaapi.Table {
	next := *t
	next.Streams = append(slices.DeleteFunc(slices.Clone(t.Streams), func(o metaapi.Stream) bool { return o.Name == s.Name }), s)
	SortStreams(next.Streams)
	return &next
}

// feedsOf lists the change feeds of a table.
func feedsOf(t *metaapi.Table) []metaapi.Stream {
	return slices.DeleteFunc(slices.Clone(t.Streams), func(s metaapi.Stream) bool { return s.Feed == nil })
}

// StreamsWithoutLink lists the streams of a table that belong to no link.
func StreamsWithoutLink(t *metaapi.Table) []metaapi.Stream {
	list := append(StandingStreams(t), feedsOf(t)...)
	SortStreams(list)
	return list
}

// HasLinkStreams reports whether a table publishes to a link or applies one.
func HasLinkStreams(t *metaapi.Table) bool {
	return len(t.Streams)+len(t.Inbound) > len(StreamsWithoutLink(t))
}

// deriveDescriptor returns a copy of t with the fields that follow from its links. Linked stays set when the
// last link is removed: without tombstones, a returning peer would resurrect deleted rows.
func (e *edit) deriveDescriptor(t *metaapi.Table) (*metaapi.Table, error) {
	next, roles := *t, e.rolesOf(t.ID)
	next.Streams, next.Linked = StreamsWithoutLink(t), t.Linked || len(roles.Links) > 0
	// A rebuilt control plane has lost the rows of links. A table without any, before and after
	// this edit, therefore keeps the role in its descriptor, or a standby would become writable.
	if len(roles.Links)+len(e.tx.TableLinks(t.ID)) > 0 {
		roles.UpdateDescriptor(&next)
		next.OtherWriter = e.tx.otherWriter(t, roles.Links, e.requested)
	}
	linksByStream := map[string][]*Link{}
	received := map[string]string{} // by remote: the link
	for _, k := range roles.Links {
		if k.Stream != nil {
			linksByStream[k.Stream.Name] = append(linksByStream[k.Stream.Name], k)
		}
		if k.Inbound == nil {
			continue
		}
		if other := received[k.Remote]; other != "" { // a row missing from one source table would count as deleted
			return nil, fmt.Errorf("link %q: table %q already receives a table of %s by link %q, and can receive only one from each cluster: "+
				"keep the existing link's name in the file, or first remove that link with pegasus link rm", k.Name, t.Name, k.Remote, other)
		}
		received[k.Remote] = k.Name
	}
	for _, name := range sortedKeys(linksByStream) {
		s, err := e.sharedStream(t, name, linksByStream[name])
		if err != nil {
			return nil, err
		}
		next.Streams = append(next.Streams, s)
	}
	SortStreams(next.Streams)
	return &next, nil
}

// sharedStream merges the settings of the links that share a stream. It has their longest retention and
// shortest cut interval, and is paused only if all of them are.
func (e *edit) sharedStream(t *metaapi.Table, name string, users []*Link) (metaapi.Stream, error) {
	first := users[0]
	s := metaapi.Stream{
		Name: name, Carries: first.Stream.Carries, Paused: first.Paused, RetainBytes: first.Stream.RetainBytes, RetainSeconds: first.Stream.RetainSeconds,
		CutEveryMS: first.Stream.CutEveryMS, Config: first.Stream.Config,
	}
	for _, k := range users[1:] {
		if k.Stream.Carries != first.Stream.Carries || !bytes.Equal(k.Stream.Config, first.Stream.Config) { // Carries is the filter
			return s, invalid("links %q and %q publish table %q to %s with different settings: they share that stream, so give both the same settings",
				first.Name, k.Name, t.Name, name)
		}
		if k.Paused == "" {
			s.Paused = ""
		}
		s.RetainBytes = longest(s.RetainBytes, k.Stream.RetainBytes)
		s.RetainSeconds = longest(s.RetainSeconds, k.Stream.RetainSeconds)
		s.CutEveryMS = ShortestInterval(s.CutEveryMS, k.Stream.CutEveryMS)
	}
	// If all readers advance from cut to cut, they need no closed timestamps in between. The field
	// for that needs cluster version 4.
	s.OnlyCuts = e.tx.Version4() && !slices.ContainsFunc(users, func(k *Link) bool { return k.Stream.CutEveryMS == 0 })
	s.Generation = e.streamGeneration(t, &s)
	return s, nil
}

// longest returns the larger of two limits, where 0 means unlimited.
func longest[T cmp.Ordered](a, b T) (none T) {
	if a == none || b == none {
		return none
	}
	return max(a, b)
}

// streamGeneration returns the stream's current generation, or a new one if the stream is new or its
// filter has changed.
func (e *edit) streamGeneration(t *metaapi.Table, s *metaapi.Stream) uint32 {
	i := slices.IndexFunc(t.Streams, func(o metaapi.Stream) bool { return o.Name == s.Name })
	if i >= 0 && t.Streams[i].Carries == s.Carries {
		return t.Streams[i].Generation
	}
	generation := uint32(e.nextNumber())
	action, what := "add", "publish "+s.Name
	if i >= 0 {
		action, what = "change", "publish "+s.Name+" from the beginning, in a new generation"
	}
	e.listChange("table", t.Name, action, what)
	return generation
}
