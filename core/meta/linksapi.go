package meta

import (
	"cmp"
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
)

// linkRoutes adds what is about links and remote clusters.
func (s *Service) linkRoutes(mux *http.ServeMux) {
	mux.HandleFunc("GET /api/v1/remotes", s.get(func(l *leading, _ *http.Request) (any, outcome) {
		list := []*otherCluster{}
		for _, name := range sortedKeys(l.state.remotes) {
			list = append(list, l.state.remotes[name])
		}
		return map[string]any{"remotes": list}, done
	}))
	mux.HandleFunc("DELETE /api/v1/remotes/{remote}", s.change(func(r *http.Request) (func(*tx) (any, outcome), error) {
		return func(tx *tx) (any, outcome) { return nil, tx.forgetRemote(r.PathValue("remote")) }, nil
	}))
	mux.HandleFunc("GET /api/v1/links", s.get(func(l *leading, _ *http.Request) (any, outcome) {
		list := []apiLink{}
		for _, name := range sortedKeys(l.state.links) {
			list = append(list, l.apiLink(l.state.links[name], false))
		}
		return map[string]any{"links": list}, done
	}))
	mux.HandleFunc("GET /api/v1/given-up/{id}", s.get(func(l *leading, r *http.Request) (any, outcome) {
		id, err := strconv.ParseUint(r.PathValue("id"), 10, 8)
		if err != nil {
			return nil, failed(wire.ErrInvalidParameters, "cluster id: %v", err)
		}
		return PeerWord{GivenUp: l.state.givenUp(uint8(id)), Roles: l.leases.grantRoles(uint8(id))}, done
	}))
	mux.HandleFunc("PUT /api/v1/links", s.change(func(r *http.Request) (func(*tx) (any, outcome), error) {
		return act(r, func(tx *tx, q *linksBody) (any, outcome) { return tx.applyLinks(q) })
	}))
	mux.HandleFunc("GET /api/v1/links/{link}", s.get(func(l *leading, r *http.Request) (any, outcome) {
		k, out := l.state.linkNamed(r.PathValue("link"))
		if !out.ok() {
			return nil, out
		}
		return l.apiLink(k, true), done
	}))
	mux.HandleFunc("DELETE /api/v1/links/{link}", s.change(func(r *http.Request) (func(*tx) (any, outcome), error) {
		return func(tx *tx) (any, outcome) { return nil, tx.removeLink(r.PathValue("link")) }, nil
	}))
	mux.HandleFunc("POST /api/v1/links/{link}/pause", s.change(func(r *http.Request) (func(*tx) (any, outcome), error) {
		type body struct{ By, Why string }
		return act(r, func(tx *tx, q *body) (any, outcome) {
			by := cmp.Or(q.By, "an operator")
			if q.Why != "" {
				by += ": " + q.Why
			}
			return nil, tx.pauseLink(r.PathValue("link"), by)
		})
	}))
	mux.HandleFunc("POST /api/v1/links/{link}/resume", s.change(func(r *http.Request) (func(*tx) (any, outcome), error) {
		return func(tx *tx) (any, outcome) { return nil, tx.pauseLink(r.PathValue("link"), "") }, nil
	}))
	mux.HandleFunc("POST /api/v1/links/{link}/turn", s.change(func(r *http.Request) (func(*tx) (any, outcome), error) {
		return act(r, func(tx *tx, q *turnBody) (any, outcome) { return nil, tx.turnLink(r.PathValue("link"), q) })
	}))
	mux.HandleFunc("POST /api/v1/links/{link}/given-up", s.change(func(r *http.Request) (func(*tx) (any, outcome), error) {
		return act(r, func(tx *tx, q *giveUpBody) (any, outcome) { return nil, tx.giveUp(r.PathValue("link"), q) })
	}))
	mux.HandleFunc("POST /api/v1/links/{link}/yield", s.change(func(r *http.Request) (func(*tx) (any, outcome), error) {
		return act(r, func(tx *tx, q *yieldBody) (any, outcome) { return nil, tx.yieldTo(r.PathValue("link"), q) })
	}))
	mux.HandleFunc("POST /api/v1/links/{link}/seed", s.change(func(r *http.Request) (func(*tx) (any, outcome), error) {
		return act(r, func(tx *tx, q *because) (any, outcome) { return nil, tx.seedLink(r.PathValue("link"), q) })
	}))
	mux.HandleFunc("POST /api/v1/links/{link}/resolve", s.change(func(r *http.Request) (func(*tx) (any, outcome), error) {
		return act(r, func(tx *tx, q *resolveBody) (any, outcome) { return nil, tx.resolveLink(r.PathValue("link"), q) })
	}))
	mux.HandleFunc("POST /api/v1/links/{link}/renew", s.change(func(r *http.Request) (func(*tx) (any, outcome), error) {
		return act(r, func(tx *tx, q *renewBody) (any, outcome) { return nil, tx.renewStreams(r.PathValue("link"), q) })
	}))
	mux.HandleFunc("DELETE /api/v1/tables/{table}/linked", s.change(func(r *http.Request) (func(*tx) (any, outcome), error) {
		return func(tx *tx) (any, outcome) { return nil, tx.unlinkTable(r.PathValue("table")) }, nil
	}))
}

// apiLink is a link as it stands here.
type apiLink struct {
	Name           string          `json:"name"`
	Table          string          `json:"table"`
	TableID        int32           `json:"table_id"`
	Remote         string          `json:"remote"`
	RemoteID       uint8           `json:"remote_id"`
	Spec           json.RawMessage `json:"spec,omitempty"`
	Stream         *linkStream     `json:"stream,omitempty"`  // as it was applied
	Inbound        *linkInbound    `json:"inbound,omitempty"` // as it was applied
	ReadOnly       string          `json:"read_only,omitempty"`
	Far            string          `json:"remote_table,omitempty"` // "" = as here
	RoleMS         int64           `json:"role_ms,omitempty"`
	Paused         string          `json:"paused,omitempty"` // by whom and why
	PausedAt       time.Time       `json:"paused_at,omitzero"`
	Turn           metaapi.Turn    `json:"turn,omitempty"`     // who serves the table's clients, "" = as the link was applied
	TurnWhy        string          `json:"turn_why,omitempty"` // by whom and why
	TurnedAt       time.Time       `json:"turned_at,omitzero"`
	GivenUp        string          `json:"given_up,omitempty"`        // by whom and why the other cluster was
	GivenUps       int64           `json:"given_ups,omitempty"`       // number of the newest time that it was
	Yield          int64           `json:"yield,omitempty"`           // number of the newest time after which this cluster gave way
	AwaitsFailback bool            `json:"awaits_failback,omitempty"` // the other cluster took over, and nothing of it is applied
	Role           *apiRole        `json:"role,omitempty"`            // of a strict fence
	Seed           int64           `json:"seed,omitempty"`            // number of the newest seed that what comes in needs
	Point          *apiPoint       `json:"point,omitempty"`           // of a target that goes by consistent points
	Created        time.Time       `json:"created"`
	Changed        time.Time       `json:"changed"`
	Out            *apiLinkSide    `json:"out,omitempty"` // what is published here
	In             *apiLinkSide    `json:"in,omitempty"`  // what is received here
}

// apiLinkSide sums up what nodes report of one side of a link. Counts begin anew where the partition's leader changes.
type apiLinkSide struct {
	Name       string `json:"name"` // of the stream, or of the link
	Generation uint32 `json:"generation,omitempty"`
	Paused     string `json:"paused,omitempty"`
	// State is that of the partition which holds it back; States counts the partitions in each, linkUnreported among them.
	State      string         `json:"state"`
	States     map[string]int `json:"states"`
	Partitions int            `json:"partitions"` // of the source; 0 = not known yet
	LagMS      int64          `json:"lag_ms"`     // the largest
	// Reached is the clock of the source up to which everything has got here, in all partitions; zero = not known.
	Reached       time.Time        `json:"reached,omitzero"`
	Bytes         uint64           `json:"bytes"`
	Records       uint64           `json:"records"`
	Mutations     uint64           `json:"mutations"`
	Conflicts     uint64           `json:"conflicts"`
	BehindEntries uint64           `json:"behind_entries,omitempty"`
	HeldBytes     uint64           `json:"held_bytes,omitempty"` // of log, on all nodes
	Retention     *apiRetention    `json:"retention,omitempty"`
	Worst         *apiLinkReport   `json:"worst,omitempty"`      // the partition that holds it back
	LastError     *apiLinkReport   `json:"last_error,omitempty"` // the partition with the newest
	Reports       []*apiLinkReport `json:"reports,omitempty"`    // of all partitions, where one link is asked for
}

// apiRetention is how much more may pile up before the source gives log up that was not published; 0 = nothing is left, absent = unbounded.
type apiRetention struct {
	BytesLeft   *int64 `json:"bytes_left,omitempty"` // on the node with the least
	SecondsLeft *int64 `json:"seconds_left,omitempty"`
}

// apiLinkReport is a report, and where it comes from.
type apiLinkReport struct {
	metaapi.LinkReport
	Partition int32       `json:"partition"`      // its number: here on the side that publishes, at the source on the other
	Node      keys.NodeID `json:"node,omitempty"` // 0 = no node reports the partition
	Led       bool        `json:"-"`              // by the partition's leader
}

// linkUnreported is the state of a partition of which no node says anything.
const linkUnreported = "unreported"

func (l *leading) apiLink(k *link, detail bool) apiLink {
	out := apiLink{
		Name: k.Name, Table: k.Table, TableID: k.TableID, Remote: k.Remote, RemoteID: l.state.remotes[k.Remote].ID, Spec: k.Spec,
		Stream: k.Stream, Inbound: k.Inbound, ReadOnly: k.ReadOnly, Far: k.RemoteTable,
		Paused: k.Paused, Created: time.Unix(k.CreatedUnix, 0).UTC(), Changed: time.Unix(k.ChangedUnix, 0).UTC(),
	}
	if out.Turn, out.TurnWhy = k.Turn, k.TurnWhy; k.TurnUnix != 0 {
		out.TurnedAt = time.Unix(k.TurnUnix, 0).UTC()
	}
	out.GivenUp, out.GivenUps, out.Yield, out.Seed, out.Role, out.RoleMS = k.GivenUp, k.GivenUps, k.Yield, k.Seed, l.leases.apiRole(k), k.RoleMS
	out.Point, out.AwaitsFailback = l.links.apiPoint(k), k.Owed > k.Yield
	if k.PausedUnix != 0 {
		out.PausedAt = time.Unix(k.PausedUnix, 0).UTC()
	}
	t := l.state.tables[k.TableID]
	if t == nil {
		return out
	}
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
	return out
}

// linkMonitor combines the nodes' reports on streams into lag, retention, consistent points
// (points.go) and the progress of drains (drain.go). It keeps no state of its own.
type linkMonitor struct {
	*tenure
	nodes *liveness
	parts *partitionTracker
}

// linkSide sums up one side. partitions is how many there must be, 0 = as the reports say.
func (lm *linkMonitor) linkSide(t *metaapi.Table, side metaapi.LinkSide, name string, partitions int32, detail bool) *apiLinkSide {
	reports := lm.linkReports(t, side, name)
	for _, r := range reports {
		partitions = max(partitions, r.Partitions, r.Partition+1)
	}
	out := &apiLinkSide{Name: name, Partitions: int(partitions), States: map[string]int{}, State: linkUnreported}
	for i := range partitions {
		r := reports[i]
		if r == nil {
			r = &apiLinkReport{Partition: i, LinkReport: metaapi.LinkReport{Side: side, Name: name, State: linkUnreported, Why: "no node has reported it lately"}}
		}
		out.add(r)
		if detail {
			out.Reports = append(out.Reports, r)
		}
	}
	if out.Worst != nil {
		out.State = out.Worst.State
	}
	return out
}

func (s *apiLinkSide) add(r *apiLinkReport) {
	s.States[r.State]++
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
	if s.Worst == nil || linkRank(r.State) > linkRank(s.Worst.State) || linkRank(r.State) == linkRank(s.Worst.State) && r.LagMS > s.Worst.LagMS {
		s.Worst = r
	}
	if r.LastError != "" && (s.LastError == nil || r.LastErrorUnixMS > s.LastError.LastErrorUnixMS) {
		s.LastError = r
	}
}

// linkRank orders states by how much they hold a link back.
func linkRank(state string) int {
	switch state {
	case metaapi.LinkRunning:
		return 0
	case metaapi.LinkPaused:
		return 1
	case linkUnreported:
		return 2
	case metaapi.LinkDiverged: // the one state that never passes by itself
		return 4
	}
	return 3
}

// linkReports is, of each partition of one side, what the node says that leads it, or else the one that got furthest.
func (lm *linkMonitor) linkReports(t *metaapi.Table, side metaapi.LinkSide, name string) map[int32]*apiLinkReport {
	out := map[int32]*apiLinkReport{}
	now := lm.opts.Now()
	for _, id := range lm.state.nodeIDs() {
		seen := lm.nodes.last(id)
		if seen == nil || !seen.heard || !lm.nodes.alive(id) {
			continue
		}
		for i := range seen.hb.Links {
			r := &seen.hb.Links[i]
			if r.Side != side || r.Name != name || r.Partition.Table != t.ID || r.Partition.Index < 0 || r.Partition.Index >= lm.opts.MaxPartitions {
				continue
			}
			here := keys.PartitionID{Table: t.ID, Index: r.Partition.Index % max(1, t.PartitionCount)}
			led := lm.parts.last(here)
			got := &apiLinkReport{LinkReport: *r, Partition: r.Partition.Index, Node: id, Led: led != nil && led.node == id}
			got.LagMS += now.Sub(seen.at).Milliseconds()
			old := out[r.Partition.Index]
			if old == nil || got.Led && !old.Led || got.Led == old.Led && got.ReachedMicros > old.ReachedMicros {
				out[r.Partition.Index] = got
			}
		}
	}
	return out
}

// retention is what is left of a stream's budgets.
func (lm *linkMonitor) retention(t *metaapi.Table, s *metaapi.Stream, side *apiLinkSide) *apiRetention {
	out := &apiRetention{}
	if s.RetainBytes > 0 {
		held := map[keys.NodeID]uint64{}
		most := uint64(0)
		for _, r := range lm.linkReports(t, metaapi.SideOut, s.Name) {
			held[r.Node] += r.HeldBytes
			most = max(most, held[r.Node])
		}
		left := max(0, int64(s.RetainBytes)-int64(most))
		out.BytesLeft = &left
	}
	if s.RetainSeconds > 0 && side.State != metaapi.LinkCatchingUp { // the log is let go then, and the lag is no measure
		left := max(0, s.RetainSeconds-side.LagMS/1000)
		out.SecondsLeft = &left
	}
	return out
}
