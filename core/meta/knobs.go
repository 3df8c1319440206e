package meta

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Names of the knobs, which are also the names of remote commands.
const (
	knobLivePercentage  = "meta.live_percentage"
	knobAssignDelay     = "meta.lb.assign_delay_ms"
	knobBlackList       = "meta.lb.assign_secondary_black_list"
	knobBalancerInTurn  = "meta.lb.balancer_in_turn"
	knobOnlyPrimary     = "meta.lb.only_primary_balancer"
	knobOnlyMovePrimary = "meta.lb.only_move_primary"
	knobIgnoredApps     = "meta.lb.ignored_app_list"
	knobFlowControl     = "meta.lb.add_secondary_enable_flow_control"
	knobMaxIncoming     = "meta.lb.add_secondary_max_count_for_one_node"
	knobAllowList       = "fd.allow_list"
)

// Knob is a control-plane setting that can change at runtime. It is stored, so it survives a change
// of leader.
type Knob struct {
	Name    string
	Default string
	Help    string
	check   func(string) error
}

// Knobs lists all knobs.
func Knobs() []Knob { return slices.Clone(knobs) }

var knobs = []Knob{
	{knobLivePercentage, "50", "percentage of nodes that must be alive for repair and balancing to run", number(0, 100)},
	{knobAssignDelay, "-1", "milliseconds a node must be dead before its replicas are rebuilt elsewhere; -1 = as configured", number(-1, 1<<40)},
	{knobBlackList, "", "comma-separated node addresses that get no new replicas", anyList},
	{knobBalancerInTurn, "false", "has no effect: balancing always considers all tables together", boolean},
	{knobOnlyPrimary, "false", "balance leaders only", boolean},
	{knobOnlyMovePrimary, "false", "balance leaders only", boolean},
	{knobIgnoredApps, "", "comma-separated ids of tables that are not balanced", numberList},
	{knobFlowControl, "true", "limit the number of replicas that a node receives at once", boolean},
	{knobMaxIncoming, "4", "number of replicas that a node receives at once", number(1, 1000)},
	{knobAllowList, "", "comma-separated node addresses that may join; empty = any", anyList},
}

func findKnob(name string) *Knob {
	for i := range knobs {
		if knobs[i].Name == name {
			return &knobs[i]
		}
	}
	return nil
}

func number(lowest, highest int) func(string) error {
	return func(v string) error {
		if n, err := strconv.Atoi(v); err != nil || n < lowest || n > highest {
			return fmt.Errorf("want a whole number from %d to %d", lowest, highest)
		}
		return nil
	}
}

func boolean(v string) error {
	if v != "true" && v != "false" {
		return fmt.Errorf("want true or false")
	}
	return nil
}

// maxListBytes bounds a knob that is a list.
const maxListBytes = 16 << 10

func anyList(v string) error {
	if len(v) > maxListBytes {
		return fmt.Errorf("a list of %d bytes: at most %d", len(v), maxListBytes)
	}
	return nil
}

func numberList(v string) error {
	for _, f := range splitList(v) {
		if _, err := strconv.ParseInt(f, 10, 32); err != nil {
			return fmt.Errorf("want comma-separated numbers")
		}
	}
	return nil
}

func splitList(v string) []string {
	return slices.DeleteFunc(strings.Split(v, ","), func(f string) bool { return strings.TrimSpace(f) == "" })
}

// knob returns a knob's stored value, or its default.
func (s *state) knob(name string) string {
	if v, ok := s.settings.Knobs[name]; ok {
		return v
	}
	return findKnob(name).Default
}

// knobInt ignores parse errors: setKnob has validated the value.
func (s *state) knobInt(name string) int {
	n, _ := strconv.Atoi(s.knob(name))
	return n
}

func (s *state) knobBool(name string) bool     { return s.knob(name) == "true" }
func (s *state) knobList(name string) []string { return splitList(s.knob(name)) }

func (s *state) knobInts(name string) []int {
	var list []int
	for _, f := range splitList(s.knob(name)) {
		n, _ := strconv.Atoi(f)
		list = append(list, n)
	}
	return list
}
