package spread

import (
	"fmt"
	"maps"
	"slices"
)

// Condition is what can keep a running node from working as a voter.
type Condition struct {
	// The running nodes that it does not reach.
	Cut []uint32 `json:"cut_off_from,omitempty"`
	// What is wrong with its disks.
	Impaired string `json:"impaired,omitempty"`
}

// Faults are those of a cluster's running nodes. The zero value has none.
type Faults struct {
	impaired map[uint32]string
	cuts     map[[2]uint32]string // the report, by the two nodes in ascending order
}

// Outlook is what would become of a group without some of its voters.
type Outlook struct {
	// Commits says that the others could elect a leader and commit a write.
	Commits bool
	// Working counts the others that are current and have sound disks. Needed is the quorum.
	Working, Needed int
	// Cut names two of them that do not reach each other, if that is why they could not.
	Cut string
}

// Without decides whether a group could elect a leader and commit a write without the lost nodes. Every
// verdict on the loss of a node, a rack or a site comes from here.
//
// One voter that reaches a quorum is not enough, because a voter with a longer log refuses to vote for
// it. So the voters that reach no quorum are left out, since they may have the longest logs, and that
// is repeated for the rest. If any remain, the one with the longest log among them wins.
func (f Faults) Without(g Group, lost func(node uint32) bool) Outlook {
	left := make([]uint32, 0, 8)
	for _, v := range g {
		if v.Current && !lost(v.Node) && f.impaired[v.Node] == "" {
			left = append(left, v.Node)
		}
	}
	out := Outlook{Working: len(left), Needed: len(g)/2 + 1}
	for len(left) >= out.Needed {
		i := slices.IndexFunc(left, func(node uint32) bool { return f.reached(node, left) < out.Needed })
		if i < 0 {
			return Outlook{Commits: true, Working: out.Working, Needed: out.Needed}
		}
		other := slices.IndexFunc(left, func(node uint32) bool { return f.between(left[i], node) != "" })
		out.Cut = f.between(left[i], left[other])
		left = slices.Delete(left, i, i+1)
	}
	return out
}

// Impaired says what is wrong with a node's disks, or returns "".
func (f Faults) Impaired(node uint32) string { return f.impaired[node] }

// ForReads leaves the disks out, because a node with a full or slow disk still serves reads.
func (f Faults) ForReads() Faults { return Faults{cuts: f.cuts} }

// reached counts the node itself too.
func (f Faults) reached(node uint32, among []uint32) (n int) {
	for _, other := range among {
		if f.between(node, other) == "" {
			n++
		}
	}
	return n
}

// between takes one node's report for both directions, because raft needs both.
func (f Faults) between(a, b uint32) string { return f.cuts[[2]uint32{min(a, b), max(a, b)}] }

func (f Faults) addCut(a, b uint32, report string) {
	if a != b && f.between(a, b) == "" {
		f.cuts[[2]uint32{min(a, b), max(a, b)}] = report
	}
}

// gatherFaults assumes no fault where a node reports none, as a node of an older release does.
func (j *Judge) gatherFaults(nodes map[uint32]Node, control Group, members map[uint32]Member) {
	j.Faults = Faults{map[uint32]string{}, map[[2]uint32]string{}}
	for _, node := range slices.Sorted(maps.Keys(j.site.of)) {
		for _, c := range []Condition{nodes[node].Condition, members[node].Condition} {
			if c.Impaired != "" {
				j.impaired[node] = c.Impaired
			}
			for _, other := range c.Cut {
				j.addCut(node, other, j.site.describeCut(node, other))
			}
		}
	}
	for _, node := range slices.Sorted(maps.Keys(members)) {
		for _, other := range members[node].Unheard {
			if control.current(node) && control.current(other) && j.between(node, other) == "" {
				j.assumeCut(node, other)
			}
		}
	}
}

// assumeCut handles two members that miss each other's roll calls, while no ping confirms a cut. They
// may run an older release, and then nothing else tells about their sites or racks.
func (j *Judge) assumeCut(a, b uint32) {
	l := &j.site
	if l.of[a] == l.of[b] {
		l = &j.rack
	}
	if l.of[a] == l.of[b] {
		return
	}
	j.assumed = true
	report := l.describeCut(a, b)
	for x, here := range l.of {
		for y, there := range l.of {
			if here == l.of[a] && there == l.of[b] {
				j.addCut(x, y, report)
			}
		}
	}
}

func (l *level) describeCut(from, to uint32) string {
	if l.of[from] == l.of[to] || l.of[from] == "" || l.of[to] == "" {
		return fmt.Sprintf("node %d cannot reach node %d", from, to)
	}
	return fmt.Sprintf("node %d of %s %s cannot reach node %d of %[2]s %[5]s", from, l.label, l.of[from], to, l.of[to])
}
