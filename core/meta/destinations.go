package meta

import (
	"context"
	"slices"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// StandingStream is a stream that belongs to no link, with its table.
type StandingStream struct {
	Table     int32
	TableName string
	metaapi.Stream
}

// StandingStreams lists the standing streams of available tables. It is empty on members that do
// not lead.
func (s *Service) StandingStreams() (list []StandingStream) {
	s.view(func(l *leading) outcome {
		for _, t := range l.state.availableTables() {
			for _, stream := range links.StandingStreams(t) {
				list = append(list, StandingStream{t.ID, t.Name, stream})
			}
		}
		return done
	})
	return list
}

// NoteDestination sets the Destination of a standing stream, unless its generation or Destination
// has changed since of was read.
func (s *Service) NoteDestination(ctx context.Context, of *StandingStream, identity string) error {
	return s.ask(ctx, "record the destination of stream "+of.Name, func(tx *tx) outcome {
		t := tx.state().tables[of.Table]
		if t == nil {
			return done
		}
		i := slices.IndexFunc(t.Streams, func(o metaapi.Stream) bool { return o.Name == of.Name && o.Generation == of.Generation })
		if i >= 0 && t.Streams[i].Destination == of.Destination {
			stream := t.Streams[i]
			stream.Destination = identity
			tx.putTable(links.WithStream(t, stream))
		}
		return done
	})
}

// NoteBased sets the Based of a standing stream in some tables, by their ids.
func (s *Service) NoteBased(ctx context.Context, stream string, bases map[int32]string) error {
	return s.ask(ctx, "record the base of stream "+stream, func(tx *tx) outcome {
		for _, t := range tx.state().availableTables() {
			for _, own := range links.StandingStreams(t) {
				if base := bases[t.ID]; own.Name == stream && own.Based != base && own.Base(t.Name) == base {
					own.Based = base
					tx.putTable(links.WithStream(t, own))
				}
			}
		}
		return done
	})
}

// AvailableTables lists the tables that serve clients, by id. The caller must not change them: a table
// that changes is replaced. It is empty on members that do not lead.
func (s *Service) AvailableTables() (list []*metaapi.Table) {
	s.view(func(l *leading) outcome {
		list = l.state.availableTables()
		return done
	})
	return list
}

// Timelines returns metaapi.ReplicaReport.Timelines for the partitions of a table that report any.
// For an available or dropped table, silent lists the partitions without a serving leader. A member
// that does not lead has no reports, and lists partition 0 as silent.
func (s *Service) Timelines(table int32) (all map[int32][]byte, silent []int32) {
	all = map[int32][]byte{}
	out := s.view(func(l *leading) outcome {
		t := l.state.tables[table]
		if t == nil {
			return done
		}
		for _, p := range l.state.partitionsOf(t) {
			if r := l.parts.leaderReport(p); r != nil && len(r.Timelines) > 0 {
				all[p.ID.Index] = r.Timelines
			} else if r == nil && t.Status != metaapi.TableCreating {
				silent = append(silent, p.ID.Index)
			}
		}
		return done
	})
	if !out.ok() {
		silent = []int32{0}
	}
	return all, silent
}

// CreationTimes returns the CreateUnix of all tables by id, including dropped ones that are still
// retained. Members that do not lead return a *metaapi.NotLeaderError.
func (s *Service) CreationTimes() (map[int32]int64, error) {
	created := map[int32]int64{}
	out := s.view(func(l *leading) outcome {
		for id, t := range l.state.tables {
			created[id] = t.CreateUnix
		}
		return done
	})
	if !out.ok() {
		return nil, s.notLeader()
	}
	return created, nil
}

// KeyRings are the backup keys of the live data nodes.
type KeyRings struct {
	Rings map[keys.NodeID]metaapi.BackupKeys
	// Unheard have not reported to this leader yet, and Old run a release that does not name its keys.
	Unheard, Old []keys.NodeID
}

// BackupKeys returns the keys that the nodes have reported. It is empty on members that do not
// lead.
func (s *Service) BackupKeys() (k KeyRings) {
	k.Rings = map[keys.NodeID]metaapi.BackupKeys{}
	s.view(func(l *leading) outcome {
		for _, id := range l.state.nodeIDs() {
			switch seen := l.nodes.last(id); {
			case !l.nodes.alive(id):
			case !seen.heard:
				k.Unheard = append(k.Unheard, id)
			case seen.hb.BackupKeys == nil:
				k.Old = append(k.Old, id)
			default:
				k.Rings[id] = *seen.hb.BackupKeys
			}
		}
		return done
	})
	return k
}
