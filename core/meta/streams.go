package meta

import (
	"bytes"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// streamRoutes adds the routes for standing streams, which belong to no link.
func (s *Service) streamRoutes(a api) {
	get(a, admin.StreamsRoute, func(l *leading, r *http.Request) (admin.StreamList, outcome) {
		return admin.StreamList{Streams: l.streams().apiStreams(r.URL.Query().Get("all") == "true")}, done
	})
	serve(a, admin.PutStreamRoute, s.apiPutStream)
	change(a, admin.RemoveStreamRoute, func(tx *tx, r *http.Request, _ none) (none, outcome) {
		return nil, tx.removeStream(r.PathValue("table"), r.URL.Query().Get("name"))
	})
}

func (s *Service) apiPutStream(r *http.Request, q admin.LinkStream) (none, outcome) {
	put := func(tx *tx) outcome { return tx.putStream(r.PathValue("table"), &q) }
	checked := s.checkSetting(put, func(checks SettingChecks) error { return checks.Stream(r.Context(), &q) })
	return transact(s, r, unlessRefused(checked, func(tx *tx) (none, outcome) { return nil, put(tx) }))
}

// streamLagging is the state of a standing stream beyond maxStreamLag.
const streamLagging = "lagging"

// maxStreamLag is the lag beyond which a standing stream no longer counts as running. A healthy
// archive lags by two or three seconds.
const maxStreamLag = 30 * time.Second

// apiStreams lists the standing streams of live tables. all adds those that drain or wait for a table.
func (ss streamStatus) apiStreams(all bool) []admin.Stream {
	list := []admin.Stream{}
	for _, id := range ss.state.tableIDs() {
		t := ss.state.tables[id]
		for _, s := range links.StandingStreams(t) {
			if t.Status != metaapi.TableDropped || all && s.Draining {
				list = append(list, ss.apiStream(t, &s))
			}
		}
	}
	for _, name := range sortedKeys(ss.state.settings.Vacated) {
		if !all || ss.state.tableByName(name) != nil {
			continue
		}
		for _, s := range ss.state.settings.Vacated[name] {
			waiting := ss.apiStream(&metaapi.Table{Name: name}, &s)
			waiting.Out.State, waiting.Out.Retention = admin.StreamNoTable, nil
			list = append(list, waiting)
		}
	}
	return list
}

func (ss streamStatus) apiStream(t *metaapi.Table, s *metaapi.Stream) admin.Stream {
	out := ss.monitor.SideStatus(t, metaapi.SideOut, s.Name, t.PartitionCount, false)
	out.Generation = s.Generation
	out.Paused = s.Paused
	out.Retention = ss.monitor.Retention(t, s, out)
	if out.State == metaapi.LinkRunning && out.LagMS > maxStreamLag.Milliseconds() {
		out.State = streamLagging
	}
	return admin.Stream{
		Table: t.Name, TableID: t.ID, Out: *out, Dropped: s.Draining, BackedUp: s.Based == s.Base(t.Name),
		LinkStream: admin.LinkStream{Name: s.Name, RetainBytes: s.RetainBytes, RetainSeconds: s.RetainSeconds, CutEveryMS: s.CutEveryMS, Config: s.Config},
	}
}

// putStream adds a standing stream to a table, or changes its settings. Only a Config for another
// sink starts a new generation, which does not continue where the last one stopped.
func (tx *tx) putStream(table string, q *admin.LinkStream) outcome {
	links.CompactJSON(&q.Config)
	old, out := tx.state().readyTable(table)
	switch {
	case !out.ok():
		return out
	case q.Name == "" || q.RetainSeconds < 0:
		return failed(wire.ErrInvalidParameters, "a stream needs a name and a retention of 0 seconds or more")
	case links.CheckCutInterval(q.CutEveryMS) != nil:
		return badRequest(links.CheckCutInterval(q.CutEveryMS))
	}
	s := metaapi.Stream{Name: q.Name, Standing: true, RetainBytes: q.RetainBytes, RetainSeconds: q.RetainSeconds, CutEveryMS: q.CutEveryMS, Config: q.Config}
	s.Destination = metaapi.NewDestination + strconv.FormatInt(tx.now.UnixNano(), 10)
	i := slices.IndexFunc(old.Streams, func(o metaapi.Stream) bool { return o.Name == q.Name })
	if i >= 0 && !old.Streams[i].Standing {
		return failed(wire.ErrInvalidState, "table %q already uses the stream %s for a link or a feed: choose another name", table, q.Name)
	}
	if i >= 0 && sameSink(old.Streams[i].Config, q.Config) {
		was := &old.Streams[i]
		s.Generation, s.Paused = was.Generation, was.Paused
		if !q.NewDestination {
			s.Destination, s.Based = was.Destination, was.Based
		}
		tx.putTable(links.WithStream(old, s))
		return done
	}
	s.Generation = tx.nextGeneration()
	tx.putTable(links.WithStream(old, s))
	tx.l.log.Info("stream added to a table", "table", table, "stream", q.Name, "generation", s.Generation)
	return done
}

// sameSink compares two Configs, but for the period for which an archive locks its files.
func sameSink(a, b json.RawMessage) bool {
	var x, y map[string]json.RawMessage
	if json.Unmarshal(a, &x) != nil || json.Unmarshal(b, &y) != nil {
		return bytes.Equal(a, b)
	}
	delete(x, "lock_seconds")
	delete(y, "lock_seconds")
	return maps.EqualFunc(x, y, func(a, b json.RawMessage) bool { return bytes.Equal(a, b) })
}

// nextGeneration assigns a stream generation. All calls in one tx return the same one.
func (tx *tx) nextGeneration() uint32 {
	set := tx.state().settings
	generation := set.nextGeneration(tx.now)
	tx.putSettings(set)
	return generation
}

func (set *settings) nextGeneration(now time.Time) uint32 {
	set.LastGeneration = links.NextGeneration(set.LastGeneration, now)
	return set.LastGeneration
}

// removeStream removes a standing stream from a table name: from the table that has the name, from
// dropped ones that still drain, and from future ones. It succeeds if the table has no such stream.
func (tx *tx) removeStream(table, name string) outcome {
	old, out := tx.state().readyTable(table)
	if out.code == wire.ErrBusyCreating {
		return out
	}
	meant := func(s metaapi.Stream) bool { return s.Standing && s.Name == name }
	if set := tx.state().settings; slices.ContainsFunc(set.Vacated[table], meant) {
		set.remember(table, slices.DeleteFunc(slices.Clone(set.Vacated[table]), meant))
		tx.putSettings(set)
		out = done
	}
	for _, id := range tx.state().tableIDs() {
		if t := tx.state().tables[id]; t.Name == table && tx.endDrains(t, func(s *metaapi.Stream) bool { return meant(*s) }) {
			out = done
		}
	}
	if old != nil && slices.ContainsFunc(old.Streams, meant) {
		next := *old
		next.Streams = slices.DeleteFunc(slices.Clone(old.Streams), meant)
		tx.putTable(&next)
		tx.l.log.Info("stream removed from a table", "table", table, "stream", name)
	}
	return out
}

// streamStatus describes standing streams for the API.
type streamStatus struct {
	state   *state
	monitor *links.Monitor
}

func (l *leading) streams() streamStatus { return streamStatus{l.state, l.links.Monitor} }
