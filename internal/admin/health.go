package admin

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// Health is the state of a cluster in numbers, and what is wrong in words.
type Health struct {
	Cluster     string `json:"cluster"`
	Healthy     bool   `json:"healthy"`
	Nodes       int    `json:"nodes"`
	DeadNodes   int    `json:"dead_nodes"`
	Metas       int    `json:"metas"` // voters
	DeadMetas   int    `json:"dead_metas"`
	Tables      int    `json:"tables"`
	Partitions  int    `json:"partitions"`
	Degraded    int    `json:"degraded_partitions"`
	Unavailable int    `json:"unavailable_partitions"`
	// What clients cannot do right now, the worst first.
	Outages  []Outage `json:"outages"`
	Problems []string `json:"problems"` // unavailable partitions first
	// Warnings need attention, but do not make the cluster unhealthy.
	Warnings []string `json:"warnings,omitempty"`
	// The nodes' site labels, and each table's verdicts. Both are absent unless the cluster has several sites or racks.
	Sites    []string        `json:"sites,omitempty"`
	Survival []TableSurvival `json:"survival,omitempty"`
}

// NodeDamage is damage that remains on a node's disks, apart from quarantined replicas.
type NodeDamage struct {
	Node uint32 `json:"node"`
	What string `json:"what"`
}

// Outage is something that clients cannot do now.
type Outage struct {
	What    string    `json:"what"`
	Code    string    `json:"code,omitempty"` // the cause, for programs
	Table   string    `json:"table,omitempty"`
	Since   time.Time `json:"since,omitzero"` // absent if that is unknown
	Why     string    `json:"why"`
	Fix     string    `json:"fix"`     // advice
	Command string    `json:"command"` // to run next; it loses no data
	// An operator has asked for it, so it does not make the cluster unhealthy.
	Intended bool `json:"intended,omitempty"`
}

// maxProblems bounds the list of problems: a cluster that has more has one cause behind them.
const maxProblems = 20

// Judge sums a cluster up by what its control plane says.
func Judge(info Info, nodes []Node, partitions []Partition) Health {
	return judge(info, nodes, partitions, nil)
}

// judge also takes the nodes that have failed a probe, although the control plane hears them.
func judge(info Info, nodes []Node, partitions []Partition, failed map[uint32]failedProbe) Health {
	h := Health{Cluster: info.Name, Nodes: len(nodes), Partitions: len(partitions), Outages: outagesOf(nodes, partitions), Problems: []string{}}
	h.listUnavailable(partitions)
	h.listDisputed(partitions)
	h.warnOfOverdue(partitions)
	for _, m := range info.Metas {
		if !m.Votes() {
			h.complain("meta member %d (%s) does not vote yet (%s): see its /readyz, or run pegasus cluster member remove %[1]d", m.Node, m.Client, m.Role)
			continue
		}
		if h.Metas++; m.Alive {
			continue
		}
		h.DeadMetas++
		if probe, heard := failed[m.Node]; heard { // no evidence that it is gone: the fault may be the caller's
			h.complain("meta member %d (%s) is %s from here: %s", m.Node, m.Client, probe.state, probe.reason)
		} else {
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
		n.reportAbsent(h.warn)
	}
	for _, d := range info.Damage {
		h.complain("node %d has damage that it cannot repair, and may not start again: %s; "+
			"correct that, or run pegasus node drain %[1]d and replace the disk", d.Node, d.What)
	}
	for _, u := range info.UnknownTables {
		h.complain("%s", u.problem())
	}
	tables := map[int32]bool{}
	for _, p := range partitions {
		if p.SplitPaused && !tables[p.TableID] {
			h.warn("the split of table %s is paused, which can hold up its bulk loads, backups and repairs: "+
				"continue it with admin-cli's partition-split restart", p.Table)
		}
		for _, note := range p.Notes() {
			h.warn("partition %d of %s: %s", p.Index, p.Table, note)
		}
		tables[p.TableID] = true
	}
	h.sumUpDegraded(partitions)
	h.Tables = len(tables)
	h.Healthy = len(h.Problems) == 0
	return h
}

// listUnavailable leaves half of the problems for their causes.
func (h *Health) listUnavailable(partitions []Partition) {
	for _, p := range partitions {
		if p.State() != Unavailable {
			continue
		}
		if h.Unavailable++; h.Unavailable <= maxProblems/2 {
			h.complain("partition %d of %s is unavailable: %s", p.Index, p.Table, strings.Join(p.Problems(), ", "))
		}
	}
	if more := h.Unavailable - maxProblems/2; more > 0 {
		h.complain("and %s: see pegasus partition ls --down", units.Plural(more, "more unavailable partition"))
	}
}

// sumUpDegraded makes one problem of the partitions of a table that lack the same.
func (h *Health) sumUpDegraded(partitions []Partition) {
	for _, group := range groupBy(partitions, func(p Partition) string {
		if p.State() != Degraded {
			return ""
		}
		return strings.Join(slices.Sorted(slices.Values(p.Problems())), ", ")
	}) {
		p := group[0]
		if h.Degraded += len(group); len(group) == 1 {
			h.complain("partition %d of %s is degraded: %s", p.Index, p.Table, strings.Join(p.Problems(), ", "))
		} else {
			h.complain("table %s is degraded in %d partitions (%s): %s", p.Table, len(group), indexes(group), strings.Join(p.Problems(), ", "))
		}
	}
}

// groupBy groups the partitions of each table by a cause, and leaves out those whose cause is "".
func groupBy(partitions []Partition, cause func(Partition) string) (groups [][]Partition) {
	at := map[[2]string]int{}
	for _, p := range partitions {
		key := [2]string{p.Table, cause(p)}
		if key[1] == "" {
			continue
		}
		if _, ok := at[key]; !ok {
			at[key], groups = len(groups), append(groups, nil)
		}
		groups[at[key]] = append(groups[at[key]], p)
	}
	return groups
}

// indexes lists the first few of some partitions.
func indexes(group []Partition) string {
	const most = 8
	var list []string
	for _, p := range group[:min(len(group), most)] {
		list = append(list, fmt.Sprint(p.Index))
	}
	if len(group) > most {
		list = append(list, "...")
	}
	return strings.Join(list, ", ")
}

func (h *Health) complain(format string, args ...any) {
	switch text := fmt.Sprintf(format, args...); {
	case slices.Contains(h.Problems, text):
	case len(h.Problems) < maxProblems:
		h.Problems = append(h.Problems, text)
	case len(h.Problems) == maxProblems:
		h.Problems = append(h.Problems, "and more: see pegasus partition ls --down")
	}
}

// Fail adds a problem, which makes the cluster unhealthy.
func (h *Health) Fail(problem string) {
	h.Healthy = false
	h.complain("%s", problem)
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
