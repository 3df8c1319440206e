package meta

import (
	"fmt"
	"slices"
)

// Level limits what the control plane does automatically. The numbers are those of the client
// protocol.
type Level int32

// The levels.
const (
	Stopped Level = 100 // same as Freezed
	Blind   Level = 200 // same as Freezed
	Freezed Level = 300 // no new tables, no repair, no balancing
	Steady  Level = 400 // repair, no balancing
	Lively  Level = 500 // repair and balancing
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

// ParseLevel parses the output of String.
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

// level returns the effective level: the stored one, or Freezed if so few nodes are alive that
// repairs would overload them.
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
