package meta

import (
	"fmt"
	"slices"
)

// Level is how much meta does on its own. The numbers are those of the client protocol.
type Level int32

// The levels.
const (
	Stopped Level = 100 // nothing but answers
	Blind   Level = 200 // as stopped
	Freezed Level = 300 // new tables are refused, nothing is repaired
	Steady  Level = 400 // repair, no balance
	Lively  Level = 500 // repair and balance
)

var levelNames = []struct {
	level Level
	name  string
}{{Stopped, "stopped"}, {Blind, "blind"}, {Freezed, "freezed"}, {Steady, "steady"}, {Lively, "lively"}}

// String is the name of the level.
func (l Level) String() string {
	for _, n := range levelNames {
		if n.level == l {
			return n.name
		}
	}
	return fmt.Sprintf("level %d", int32(l))
}

// ParseLevel reads what String wrote.
func ParseLevel(s string) (Level, error) {
	i := slices.IndexFunc(levelNames, func(n struct {
		level Level
		name  string
	}) bool {
		return n.name == s
	})
	if i < 0 {
		return 0, fmt.Errorf("level %q: want stopped, blind, freezed, steady or lively", s)
	}
	return levelNames[i].level, nil
}

func (l Level) known() bool {
	_, err := ParseLevel(l.String())
	return err == nil
}

// level is what meta may do now: the set level, or freezed where so few nodes are alive that repair would bury the rest.
func (lv *liveness) level() Level {
	set := lv.state.settings.Level
	if set <= Freezed || !lv.tooFewAlive() {
		return set
	}
	return Freezed
}

func (lv *liveness) tooFewAlive() bool {
	alive, all := 0, 0
	for id, n := range lv.state.nodes {
		if n.Removed {
			continue
		}
		all++
		if lv.alive(id) {
			alive++
		}
	}
	return all > 0 && alive*100 < all*lv.state.knobInt(knobLivePercentage)
}
