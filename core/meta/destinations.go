package meta

import (
	"context"
	"slices"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
)

// StandingStream is a stream that belongs to no link, with its table.
type StandingStream struct {
	Table     int32
	TableName string
	metaapi.Stream
}

// StandingStreams lists those of the available tables. It is empty on members that do not lead.
func (s *Service) StandingStreams() (list []StandingStream) {
	s.view(func(l *leading) outcome {
		for _, t := range l.state.availableTables() {
			for _, stream := range standing(t) {
				list = append(list, StandingStream{t.ID, t.Name, stream})
			}
		}
		return done
	})
	return list
}

// NoteDestination sets the Destination of a standing stream, unless the stream or that has changed.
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
			tx.putTable(withStream(t, stream))
		}
		return done
	})
}

// Timelines returns metaapi.LinkReport.Timelines for the partitions of a table that report any.
func (s *Service) Timelines(table int32) map[int32]string {
	all := map[int32]string{}
	s.view(func(l *leading) outcome {
		t := l.state.tables[table]
		if t == nil {
			return done
		}
		for _, stream := range standing(t) {
			for partition, r := range l.links.linkReports(t, metaapi.SideOut, stream.Name) {
				if r.Timelines != "" {
					all[partition] = r.Timelines
				}
			}
		}
		return done
	})
	return all
}

// BackupKeys returns, for each live data node that reports them, the ids of the keys that it can
// decrypt backups with.
func (s *Service) BackupKeys() (rings [][]string) {
	s.view(func(l *leading) outcome {
		for _, id := range l.state.nodeIDs() {
			if seen := l.nodes.last(id); seen != nil && seen.heard && l.nodes.alive(id) && seen.hb.BackupKeys != nil {
				rings = append(rings, seen.hb.BackupKeys.Decrypts)
			}
		}
		return done
	})
	return rings
}
