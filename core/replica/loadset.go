package replica

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/pegasuskv/pegasus/core/load"
)

// loadSet is the applied state of a partition's loads, and the rules by which it changes.
type loadSet struct {
	byID     map[string]load.State
	activeID string   // the one load between its start and its ingest; "" = none
	ingested []string // ids of the loads in phase Ingested
}

func newLoadSet() loadSet { return loadSet{byID: map[string]load.State{}} }

func (l *loadSet) clone() loadSet {
	return loadSet{byID: maps.Clone(l.byID), activeID: l.activeID, ingested: slices.Clone(l.ingested)}
}

func (l *loadSet) get(id string) (load.State, bool) {
	s, ok := l.byID[id]
	return s, ok
}

func (l *loadSet) active() (load.State, bool) { return l.get(l.activeID) }

func (l *loadSet) firstIngested() (load.State, bool) {
	if len(l.ingested) == 0 {
		return load.State{}, false
	}
	return l.get(l.ingested[0])
}

func (l *loadSet) all() iter.Seq[load.State] { return maps.Values(l.byID) }

// read adds the load that a metadata key holds.
func (l *loadSet) read(name string, raw []byte) error {
	s, err := parseLoad(name[len(ownLoad):], raw)
	if err == nil {
		l.put(s)
	}
	return err
}

// forget removes the active load.
func (l *loadSet) forget(id string) {
	delete(l.byID, id)
	l.activeID = ""
}

// loadEffect is the effect of a step on the stored state of its load.
type loadEffect int

const (
	ignore loadEffect = iota // the step does not follow from the stored phase
	store
	forget
)

// step returns the effect on a load of the entry at index, which requests want. It changes nothing.
func (l *loadSet) step(want load.State, index uint64) (load.State, loadEffect, error) {
	s, known := l.byID[want.ID]
	switch want.Phase {
	case load.Started:
		over := s.ByReference && s.Phase == load.Overrun // it starts over
		if other, busy := l.active(); busy && other.ID != want.ID || known && !over && (s.Phase != load.Started || s.Timetag >= want.Timetag) {
			return s, ignore, nil
		}
		if known && !over { // restarted with a larger timetag: keep concurrent writes, rebuild the files
			s.Timetag = want.Timetag
			s.Made, s.Files = false, nil
			s.Rows = 0
			s.Sum = ""
			s.MaxTimetag = 0
		} else {
			s = load.State{
				ID: want.ID, Phase: load.Started, Timetag: want.Timetag, From: want.From, ByReference: want.ByReference, Sync: want.Sync,
				MaxTouchedBytes: want.MaxTouchedBytes, Index: index,
			}
		}
	case made:
		if !known || s.Phase != load.Started || !s.SameStart(&want) {
			return s, ignore, nil
		}
		s.Made = true
		s.Files = want.Files
		s.Rows = want.Rows
		s.Sum = want.Sum
		s.MaxTimetag = max(want.MaxTimetag, s.Timetag)
	case load.Sealed:
		if !known || s.Phase != load.Started || !s.Made || s.Timetag != want.Timetag {
			return s, ignore, nil
		}
		s.Phase = load.Sealed
	case load.Ended:
		if !known || s.Phase != load.Ingested {
			return s, ignore, nil
		}
		s.Phase, s.Files = load.Ended, nil
	case cancelled:
		if !known || !s.Phase.Active() {
			return s, ignore, nil
		}
		if !s.ByReference {
			return s, forget, nil
		}
		s.Phase = load.Forgone
		s.Made = false
		s.Files = nil
		s.Index = index
	default:
		return s, ignore, fmt.Errorf("record of load %q: unknown phase %q", want.ID, want.Phase)
	}
	return s, store, nil
}

func parseLoad(name string, raw []byte) (s load.State, err error) {
	if err = json.Unmarshal(raw, &s); err == nil && s.ID != name {
		err = fmt.Errorf("record belongs to load %q", s.ID)
	}
	if err != nil {
		return s, fmt.Errorf("record of load %q: %w", name, err)
	}
	return s, nil
}

func (l *loadSet) put(s load.State) {
	l.byID[s.ID] = s
	l.ingested = slices.DeleteFunc(l.ingested, func(id string) bool { return id == s.ID })
	if s.Phase == load.Ingested {
		l.ingested = append(l.ingested, s.ID)
	}
	if s.Phase.Active() {
		l.activeID = s.ID
	} else if l.activeID == s.ID {
		l.activeID = ""
	}
}

// outcome compares a requested step of a load with the stored state.
func (l *loadSet) outcome(want *load.State) (load.State, error) {
	s, ok := l.byID[want.ID]
	err := error(nil)
	switch {
	case want.Phase == cancelled:
		if ok && s.Phase != load.Forgone {
			err = fmt.Errorf("the load is %s", s.Phase)
		}
	case !ok && want.Phase == load.Started:
		err = fmt.Errorf("%w: %s", load.ErrOther, l.activeID)
	case !ok:
		err = load.ErrLost
	case s.Phase == load.Overrun:
		err = load.ErrOverrun
	case s.Phase == load.Started && (want.Phase == made && (!s.Made || !s.SameStart(want)) || want.Phase == load.Sealed):
		err = load.ErrRestarted
	case want.Phase == made && !s.Made:
		err = fmt.Errorf("the load is %s, and its files are not known", s.Phase)
	}
	return s, err
}

// unsealed returns the reason why a load that is not Sealed cannot be ingested.
func (l *loadSet) unsealed(id string) error {
	switch s, known := l.byID[id]; {
	case !known:
		return load.ErrLost
	case s.Phase == load.Overrun:
		return load.ErrOverrun
	case s.Phase == load.Started:
		return load.ErrUnsealed
	}
	return ErrBusy // the phase has just changed
}
