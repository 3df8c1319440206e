package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

// Report is what a run did and found.
type Report struct {
	Seed    uint64    `json:"seed"`
	Started time.Time `json:"started"`
	Seconds float64   `json:"seconds"` // of faults
	Nodes   int       `json:"nodes"`

	Operations Counts `json:"operations"`
	Hot        Counts `json:"hot_operations"` // on two rows that many clients write at the same moment
	Checked    int    `json:"checked"`        // operations in histories that were checked
	Replicas   int    `json:"replicas_compared"`

	Kills      int                    `json:"kills"` // crash points among them
	Pauses     int                    `json:"pauses"`
	AllDown    int                    `json:"all_down"`
	Faults     map[string]int         `json:"faults"`
	Partitions int                    `json:"partitions"` // of the table, at the end
	Points     map[string]*PointTally `json:"crash_points"`
	Network    NetCounts              `json:"network"`

	Recoveries []float64          `json:"recovery_seconds"` // from the end of the last fault until every partition took a write
	Outages    map[string]Summary `json:"unavailable_seconds"`
	Worst      []Outage           `json:"worst_outages"`
	Elections  Summary            `json:"election_seconds"` // from the death of a leader's process to its successor's log line
	Leaders    int                `json:"leader_changes"`

	Events   []Event  `json:"events"`
	Problems []string `json:"problems"`
}

// NetCounts is what the proxies between the nodes have carried, and the faults that they have injected.
type NetCounts = tcpproxy.Counts

// PointTally says how often a crash point was switched on, and how often a process died there.
type PointTally struct {
	Armed   int `json:"armed"`
	Reached int `json:"reached"`
}

// Event is one fault.
type Event struct {
	At      float64 `json:"at"` // seconds since the start
	Seconds float64 `json:"seconds"`
	Deck    string  `json:"deck"`
	Fault   string  `json:"fault"`
	Detail  string  `json:"detail,omitempty"`
}

// Summary is of some durations in seconds.
type Summary struct {
	Count int     `json:"count"`
	P50   float64 `json:"p50"`
	P99   float64 `json:"p99"`
	Max   float64 `json:"max"`
}

func summarize(seconds []float64) Summary {
	if len(seconds) == 0 {
		return Summary{}
	}
	s := slices.Sorted(slices.Values(seconds))
	at := func(q float64) float64 { return s[min(len(s)-1, int(q*float64(len(s))))] }
	return Summary{Count: len(s), P50: at(0.5), P99: at(0.99), Max: s[len(s)-1]}
}

func (s Summary) String() string {
	return fmt.Sprintf("%d, p50 %.2f s, p99 %.2f s, worst %.2f s", s.Count, s.P50, s.P99, s.Max)
}

// write leaves the report as report.json and report.txt in a directory.
func (r *Report) write(dir string) error {
	raw, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	var text strings.Builder
	r.print(&text)
	return errors.Join(
		os.WriteFile(filepath.Join(dir, "report.json"), append(raw, '\n'), 0o644),
		os.WriteFile(filepath.Join(dir, "report.txt"), []byte(text.String()), 0o644),
	)
}

// print writes the report for people.
func (r *Report) print(w io.Writer) {
	fmt.Fprintf(w, "torture: seed %d, %d nodes, %.0f s of faults from %s\n", r.Seed, r.Nodes, r.Seconds, r.Started.UTC().Format(time.RFC3339))
	fmt.Fprintf(w, "operations: %d done, %d of unknown outcome, %d certainly not done; %d checked; %d replicas compared\n",
		r.Operations.Done, r.Operations.Unknown, r.Operations.Failed, r.Checked, r.Replicas)
	fmt.Fprintf(w, "on two hot rows: %d done, %d of unknown outcome, %d certainly not done\n", r.Hot.Done, r.Hot.Unknown, r.Hot.Failed)
	fmt.Fprintf(w, "faults: %d kills, %d pauses, all nodes down %d times, %d leader changes\n", r.Kills, r.Pauses, r.AllDown, r.Leaders)
	for _, name := range slices.Sorted(maps.Keys(r.Faults)) {
		fmt.Fprintf(w, "  %-34s %d\n", name, r.Faults[name])
	}
	if len(r.Points) > 0 {
		fmt.Fprintln(w, "crash points: switched on, reached")
	}
	for _, name := range slices.Sorted(maps.Keys(r.Points)) {
		fmt.Fprintf(w, "  %-34s %d %d\n", name, r.Points[name].Armed, r.Points[name].Reached)
	}
	fmt.Fprintf(w, "network: %d connections, %d stalls, %d resets, %d chunks corrupted, %d duplicated in part\n",
		r.Network.Connections, r.Network.Stalls, r.Network.Resets, r.Network.Corrupted, r.Network.Duplicated)
	fmt.Fprintf(w, "serving again after the last fault: %s\n", summarize(r.Recoveries))
	fmt.Fprintf(w, "elections after a leader's death: %s\n", r.Elections)
	for _, table := range slices.Sorted(maps.Keys(r.Outages)) {
		fmt.Fprintf(w, "partitions of %s without writes: %s\n", table, r.Outages[table])
	}
	for _, o := range r.Worst[:min(5, len(r.Worst))] {
		fmt.Fprintf(w, "  %.2f s from %.1f s on: partition %d\n", o.Seconds, o.From.Sub(r.Started).Seconds(), o.Partition)
	}
	for _, p := range r.Problems {
		fmt.Fprintf(w, "PROBLEM: %s\n", p)
	}
	fmt.Fprintf(w, "%d problems\n", len(r.Problems))
}

// death is the end of a process that led partitions, maybe.
type death struct {
	node uint32
	at   time.Time
}

// lead is a line of a node's log: it leads a partition from then on.
type lead struct {
	node      uint32
	at        time.Time
	partition string
	term      uint64
}

// readLogs finds out from the logs of the nodes who led when, and what must not be in them.
func readLogs(nodes []*node) (leads []lead, problems []string, err error) {
	for _, n := range nodes {
		more, bad, err := readLog(n)
		if err != nil {
			return nil, nil, fmt.Errorf("log of node %d: %w", n.id, err)
		}
		leads, problems = append(leads, more...), append(problems, bad...)
	}
	slices.SortFunc(leads, func(a, b lead) int { return cmp.Or(a.at.Compare(b.at), cmp.Compare(a.term, b.term)) })
	return leads, problems, nil
}

// badWords stand in lines that no fault of a run accounts for: a replica that gave up, or the process.
var badWords = []string{"quarantined", "panic:", "fatal error:", "DATA RACE", "broken promise"}

// harmless stands in the line about a replica whose removal a crash cut short: it is quarantined until the removal is ordered again.
const harmless = "no CURRENT file"

func readLog(n *node) (leads []lead, problems []string, err error) {
	f, err := os.Open(n.Log)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		line := lines.Text()
		if strings.Contains(line, `msg="became leader"`) {
			leads = append(leads, parseLead(n.id, line))
		}
		if slices.ContainsFunc(badWords, func(word string) bool { return strings.Contains(line, word) }) && !strings.Contains(line, harmless) {
			problems = append(problems, fmt.Sprintf("log of node %d: %s", n.id, line))
		}
	}
	return leads, problems, lines.Err()
}

// parseLead reads the attributes of a log line.
func parseLead(node uint32, line string) lead {
	l := lead{node: node}
	for field := range strings.FieldsSeq(line) {
		name, value, _ := strings.Cut(field, "=")
		switch name {
		case "time":
			l.at, _ = time.Parse(time.RFC3339, value)
		case "table":
			l.partition = value + "." + l.partition
		case "partition":
			l.partition += value
		case "term":
			l.term, _ = strconv.ParseUint(value, 10, 64)
		}
	}
	return l
}

// elections are the times from a leader's death until the partition had another one. leads are in the order of time.
func elections(leads []lead, deaths []death) (seconds []float64) {
	byPartition := map[string][]lead{}
	for _, l := range leads {
		byPartition[l.partition] = append(byPartition[l.partition], l)
	}
	for _, list := range byPartition {
		for i := range len(list) - 1 {
			for _, d := range deaths {
				if d.node == list[i].node && !d.at.Before(list[i].at) && d.at.Before(list[i+1].at) {
					seconds = append(seconds, list[i+1].at.Sub(d.at).Seconds())
					break
				}
			}
		}
	}
	return seconds
}
