package meta

import (
	"errors"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// Inventory describes the tables that a job works on.
type Inventory struct {
	Cluster Cluster
	Tables  []InventoryTable // sorted by name
}

// InventoryTable is a table with the placement of its voters.
type InventoryTable struct {
	metaapi.Table
	Voters [][]keys.NodeID // by partition: the nodes that have a voter
}

// Inventory describes the named tables, or all available ones if names is empty. Members that do
// not lead return a *metaapi.NotLeaderError.
func (s *Service) Inventory(names []string) (*Inventory, error) {
	var inv *Inventory
	var err error
	out := s.view(func(l *leading) outcome {
		inv, err = l.state.inventory(names)
		return done
	})
	if !out.ok() {
		return nil, s.notLeader()
	}
	return inv, err
}

// HasTable reports whether a table exists, or is dropped but still retained. Members that do not
// lead return a *metaapi.NotLeaderError.
func (s *Service) HasTable(id int32) (has bool, err error) {
	out := s.view(func(l *leading) outcome {
		_, has = l.state.tables[id]
		return done
	})
	if !out.ok() {
		return false, s.notLeader()
	}
	return has, nil
}

// TurnOf returns a table's switchover state, "" if it has none. It fails if this member does not
// lead, or if the cluster has just started and does not know yet whether another has taken over.
func (s *Service) TurnOf(id int32) (turn metaapi.Turn, err error) {
	out := s.view(func(l *leading) outcome {
		if t := l.state.tables[id]; t != nil {
			if turn = t.Turn; l.links.Startup.Apply(t).Turn != turn {
				err = errors.New("it is not known yet whether another cluster has taken the table over")
			}
		}
		return done
	})
	if !out.ok() {
		return "", s.notLeader()
	}
	return turn, err
}

func (s *state) inventory(names []string) (*Inventory, error) {
	inv := &Inventory{Cluster: s.cluster}
	if len(names) == 0 {
		for _, id := range s.tableIDs() {
			if t := s.tables[id]; t.Status == metaapi.TableAvailable {
				names = append(names, t.Name)
			}
		}
	}
	for _, name := range names {
		t := s.tableByName(name)
		if t == nil || t.Status != metaapi.TableAvailable {
			return nil, errcode.Errorf(errcode.NoTable, "there is no available table %q", name)
		}
		entry := InventoryTable{Table: *t}
		for _, p := range s.partitionsOf(t) {
			var voters []keys.NodeID
			for i := range p.Members {
				if m := &p.Members[i]; !m.Learner && !s.lost(m) {
					voters = append(voters, m.Node)
				}
			}
			entry.Voters = append(entry.Voters, voters)
		}
		inv.Tables = append(inv.Tables, entry)
	}
	slices.SortFunc(inv.Tables, func(a, b InventoryTable) int { return strings.Compare(a.Name, b.Name) })
	return inv, nil
}
