package admin

import (
	"fmt"
	"slices"
	"strings"
)

// The states of a partition, from good to bad.
const (
	Healthy     = "healthy"
	Degraded    = "degraded"    // serves, with fewer good replicas than wanted
	Unavailable = "unavailable" // no leader takes requests
)

// OldMembership is the Replica.Broken of a voter that still counts votes by an earlier membership.
const OldMembership = "its replica has not applied the last membership change"

// State judges a partition.
func (p Partition) State() string {
	switch {
	case !p.Serving:
		return Unavailable
	case len(p.Problems()) > 0:
		return Degraded
	}
	return Healthy
}

// Problems says what a partition lacks, nothing when it is healthy.
func (p Partition) Problems() []string {
	var problems []string
	if !p.Serving {
		problems = append(problems, "no serving leader")
	}
	voters := 0
	for _, r := range p.Replicas {
		if r.Role != "learner" && r.Alive && r.Broken == "" {
			voters++
		}
		if what := r.problem(); what != "" {
			problems = append(problems, what)
		}
	}
	if voters < p.Wanted {
		problems = append(problems, fmt.Sprintf("%d of %d replicas", voters, p.Wanted))
		if p.NoSpace {
			problems = append(problems, p.Waiting)
		}
	}
	return problems
}

func (r Replica) problem() string {
	switch {
	case r.Broken != "":
		return fmt.Sprintf("node %d: %s", r.Node, r.Broken)
	case !r.Alive:
		return fmt.Sprintf("node %d is dead", r.Node)
	case r.Role == "learner":
		return fmt.Sprintf("node %d is catching up as a learner", r.Node)
	}
	return ""
}

// Slow says whether a replica of the partition lags behind its leader.
func (p Partition) Slow() bool {
	return slices.ContainsFunc(p.Replicas, func(r Replica) bool { return r.Behind })
}

// Health is the state of a cluster in numbers, and what is wrong in words.
type Health struct {
	Cluster     string   `json:"cluster"`
	Healthy     bool     `json:"healthy"`
	Nodes       int      `json:"nodes"`
	DeadNodes   int      `json:"dead_nodes"`
	Metas       int      `json:"metas"` // voters
	DeadMetas   int      `json:"dead_metas"`
	Tables      int      `json:"tables"`
	Partitions  int      `json:"partitions"`
	Degraded    int      `json:"degraded_partitions"`
	Unavailable int      `json:"unavailable_partitions"`
	Problems    []string `json:"problems"`
	// Warnings need attention, but do not make the cluster unhealthy.
	Warnings []string `json:"warnings,omitempty"`
}

// maxProblems bounds the list of problems: a cluster that has more has one cause behind them.
const maxProblems = 20

// Judge sums a cluster up.
func Judge(info Info, nodes []Node, partitions []Partition) Health {
	h := Health{Cluster: info.Name, Nodes: len(nodes), Partitions: len(partitions), Problems: []string{}}
	for _, m := range info.Metas {
		if !m.Votes() {
			h.complain("meta member %d (%s) does not vote yet (%s): see its /readyz, or run pegasus cluster member remove %[1]d", m.Node, m.Client, m.Role)
			continue
		}
		h.Metas++
		if !m.Alive {
			h.DeadMetas++
			h.complain("meta member %d (%s) is dead or still starting; if it is permanently gone, run pegasus cluster member remove %[1]d", m.Node, m.Client)
		}
	}
	if len(nodes) == 0 {
		h.complain("no data node has joined the cluster")
	}
	for _, n := range nodes {
		if n.State != "alive" {
			h.DeadNodes++
			h.complain("node %d (%s) is %s%s", n.ID, n.Addr, n.State, because(n.Reason))
		} else if n.Impaired != "" {
			h.complain("node %d (%s) cannot lead partitions: %s", n.ID, n.Addr, n.Impaired)
		}
	}
	tables := map[int32]bool{}
	for _, p := range partitions {
		if p.SplitPaused && !tables[p.TableID] {
			h.warn("the split of table %s is paused, which can hold up its bulk loads, backups and repairs: "+
				"continue it with admin-cli's partition-split restart", p.Table)
		}
		tables[p.TableID] = true
		h.judge(p)
	}
	h.Tables = len(tables)
	h.Healthy = len(h.Problems) == 0
	return h
}

func (h *Health) judge(p Partition) {
	switch p.State() {
	case Unavailable:
		h.Unavailable++
	case Degraded:
		h.Degraded++
	default:
		return
	}
	h.complain("partition %d of %s is %s: %s", p.Index, p.Table, p.State(), strings.Join(p.Problems(), ", "))
}

func (h *Health) complain(format string, args ...any) {
	switch {
	case len(h.Problems) < maxProblems:
		h.Problems = append(h.Problems, fmt.Sprintf(format, args...))
	case len(h.Problems) == maxProblems:
		h.Problems = append(h.Problems, "and more: see pegasus partition ls --down")
	}
}

func (h *Health) warn(format string, args ...any) {
	h.Warnings = append(h.Warnings, fmt.Sprintf(format, args...))
}

func because(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}
