package admin

import (
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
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
	// One sentence that says whether rows are served. Absent in earlier releases.
	Serving string `json:"serving,omitempty"`
	// Everything that is wrong: each cause and then its consequences, the worst first. The next three fields are derived from it.
	Findings []Finding `json:"findings,omitempty"`
	// What clients cannot do right now, the worst first.
	Outages  []Outage `json:"outages"`
	Problems []string `json:"problems"` // unavailable partitions first
	// Warnings need attention, but do not make the cluster unhealthy.
	Warnings []string `json:"warnings,omitempty"`
	// The nodes' site labels, and each table's verdicts. Both are absent unless the cluster has several sites or racks.
	Sites    []string        `json:"sites,omitempty"`
	Survival []TableSurvival `json:"survival,omitempty"`
}

// AwaitsAllMembers is part of the NodeStatus.NotReady of a new cluster's member, in every release.
const AwaitsAllMembers = "all members must answer before a new control plane is created"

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

// StopVerdict says whether every raft group keeps its quorum without some nodes.
type StopVerdict struct {
	Nodes    []uint32  `json:"nodes"`
	Safe     bool      `json:"safe"`
	Problems []string  `json:"problems"`
	Warnings []string  `json:"warnings,omitempty"`
	Findings []Finding `json:"findings,omitempty"` // the problems and the warnings, with codes
}

// TableSurvival says whether a table survives the loss of any one site, and of any one rack.
type TableSurvival struct {
	Table string `json:"table"`
	spread.Survival
}

// SurvivalLine is the verdict on the tables that share one.
type SurvivalLine struct {
	spread.Verdict
	Tables []string
}

// Subject names the first few of the tables.
func (l SurvivalLine) Subject() string {
	const named = 10
	if len(l.Tables) == 1 {
		return "table " + l.Tables[0]
	}
	return "tables " + units.Some(l.Tables, named)
}

// SurvivalLines sums Survival up for spread.SiteLabel or spread.RackLabel.
func (h *Health) SurvivalLines(label string) (lines []SurvivalLine) {
	for _, t := range h.Survival {
		v := t.Site
		if label == spread.RackLabel {
			v = t.Rack
		}
		if i := slices.IndexFunc(lines, func(l SurvivalLine) bool { return l.Verdict == v }); i >= 0 {
			lines[i].Tables = append(lines[i].Tables, t.Table)
		} else if v.Survives != "" {
			lines = append(lines, SurvivalLine{v, []string{t.Table}})
		}
	}
	return lines
}

// DiskFull is the Node.Impaired of a node that refuses writes.
const DiskFull = "its disk is full"

// StalledLag is the lag from which health and the event log point at a link.
const StalledLag = 30 * time.Second
