package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"slices"
)

// figuresVersion of the file of figures.
const figuresVersion = 1

// Figures are everything that was measured: the file that the page is made from.
type Figures struct {
	Version     int           `json:"version"`
	Comparisons []*Comparison `json:"comparisons"`
	Specials    []*Special    `json:"specials"`
}

// Comparison is one row: the runs of one system, or of two.
type Comparison struct {
	Row     string     `json:"row"`
	Command string     `json:"command"`
	Machine Machine    `json:"machine"`
	Ours    []*Measure `json:"ours"`
	Rivals  []*Measure `json:"rivals,omitempty"`
	// The runs that were disturbed, and do not count.
	DiscardedOurs   []*Measure `json:"discarded_ours,omitempty"`
	DiscardedRivals []*Measure `json:"discarded_rivals,omitempty"`
	Repeats

	rows bool // the unit is rows
}

// Special is a row of named figures.
type Special struct {
	Row     string  `json:"row"`
	Command string  `json:"command"`
	Machine Machine `json:"machine,omitzero"`
	// Load1 and OthersPercent as in Measure.
	Load1         float64     `json:"load1"`
	OthersPercent float64     `json:"others_percent"`
	Figures       []Figure    `json:"figures"`
	Growth        *Growth     `json:"growth,omitempty"`
	YCSB          *YCSB       `json:"ycsb,omitempty"`
	Disks         []DiskMixes `json:"disks,omitempty"`
	// Runs are all runs of a row that was repeated. Figures then has the medians of the counted ones, and the other
	// fields are those of the last counted one.
	Runs []*Special `json:"runs,omitempty"`
	Repeats
}

func (s *Special) counted() []*Special {
	if s.Runs == nil {
		return []*Special{s}
	}
	counted, _ := split(s.Repeats, s.Runs)
	return counted
}

// combined is the record of a row that was repeated.
func combined(r Repeats, all []*Special) *Special {
	counted, _ := split(r, all)
	var figures runs
	for _, run := range counted {
		figures = append(figures, run.Figures)
	}
	s := *counted[len(counted)-1]
	s.Figures = figures.medians()
	s.Runs = all
	s.Repeats = r
	return &s
}

// Figure is one line of a Special.
type Figure struct {
	// Key names a figure that the summary, a plot or another row uses.
	Key   string  `json:"key,omitempty"`
	What  string  `json:"what"`
	Value float64 `json:"value"`
	Unit  string  `json:"unit"`
}

// result is the value with its unit.
func (f Figure) result() string {
	value := number(f.Value)
	if f.Value == math.Trunc(f.Value) && f.Value < 100 {
		value = fmt.Sprint(f.Value)
	}
	if f.Unit == "x" || f.Unit == "/s" || f.Unit == "" {
		return value + f.Unit
	}
	return value + " " + f.Unit
}

// byKey returns the figure with a key, or the zero Figure.
func byKey(figures []Figure, key string) Figure {
	if i := slices.IndexFunc(figures, func(f Figure) bool { return f.Key == key }); i >= 0 {
		return figures[i]
	}
	return Figure{}
}

func readFigures(path string) (*Figures, error) {
	f := &Figures{Version: figuresVersion}
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return f, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(raw, f); err != nil {
		return nil, fmt.Errorf("read the figures in %s: %w", path, err)
	}
	if f.Version != figuresVersion {
		return nil, fmt.Errorf("the figures in %s have version %d, this program reads %d: move the file away", path, f.Version, figuresVersion)
	}
	return f, nil
}

func (f *Figures) write(path string) error {
	raw, err := json.MarshalIndent(f, "", " ")
	if err != nil {
		return err
	}
	return replaceFile(path, append(raw, '\n'))
}

// replaceFile writes a file that an interruption leaves whole.
func replaceFile(path string, data []byte) error {
	next := path + ".new"
	if err := os.WriteFile(next, data, 0o644); err != nil {
		return err
	}
	return os.Rename(next, path)
}

func (f *Figures) put(c *Comparison) {
	f.Comparisons = append(slices.DeleteFunc(f.Comparisons, func(o *Comparison) bool { return o.Row == c.Row }), c)
}

func (f *Figures) putSpecial(s *Special) {
	f.Specials = append(slices.DeleteFunc(f.Specials, func(o *Special) bool { return o.Row == s.Row }), s)
}

// comparison of a row, nil when it was not measured.
func (f *Figures) comparison(name string) *Comparison {
	for _, c := range f.Comparisons {
		if c.Row == name {
			return c
		}
	}
	return nil
}

func (f *Figures) special(name string) *Special {
	for _, s := range f.Specials {
		if s.Row == name {
			return s
		}
	}
	return nil
}

// hasGroup says whether any row of a group is recorded.
func (f *Figures) hasGroup(g *group) bool {
	return slices.ContainsFunc(rows, func(r row) bool { return r.group == g && f.special(r.name) != nil })
}

// undisturbedRuns returns the number of a row's counted runs, or 0 if one of them was disturbed.
func (f *Figures) undisturbedRuns(name string) int {
	if c := f.comparison(name); c != nil && !c.Disturbed {
		return len(c.Ours)
	}
	if s := f.special(name); s != nil && !s.Disturbed {
		return len(s.counted())
	}
	return 0
}

// revisionOf returns the revision that a row was measured on, or "".
func (f *Figures) revisionOf(name string) string {
	if c := f.comparison(name); c != nil {
		return c.Machine.Revision
	}
	if s := f.special(name); s != nil {
		return s.Machine.Revision
	}
	return ""
}

func (c *Comparison) add(system string, r *row, m *Measure) {
	c.rows = r.rowsPerSecond
	if system == r.us {
		c.Ours = append(c.Ours, m)
	} else {
		c.Rivals = append(c.Rivals, m)
	}
}

// Us and Rival are medians of the throughput.
func (c *Comparison) Us() float64    { return median(c.Ours, c.throughput) }
func (c *Comparison) Rival() float64 { return median(c.Rivals, c.throughput) }

func (c *Comparison) throughput(m *Measure) float64 { return m.perSecond(c.rows) }

// Ratio of the medians, 0 without a rival.
func (c *Comparison) Ratio() float64 { return quotient(c.Us(), c.Rival()) }

func quotient(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}

func p50(m *Measure) float64 { return m.P50 }
func p99(m *Measure) float64 { return m.P99 }

// cpuPerMillion are the CPU seconds of the servers for a million operations.
func cpuPerMillion(m *Measure) float64     { return quotient(m.ServerCPU*1e6, float64(m.Ops)) }
func loadCPUPerMillion(m *Measure) float64 { return quotient(m.LoadCPU*1e6, float64(m.Ops)) }

// syncsPerOp of all servers together, -1 when they were not counted.
func syncsPerOp(m *Measure) float64 {
	if m.Syncs < 0 {
		return -1
	}
	return quotient(float64(m.Syncs), float64(m.Ops))
}

func median(all []*Measure, of func(*Measure) float64) float64 {
	return middle(values(all, of))
}

// middle is the median, or 0 without values.
func middle(all []float64) float64 {
	v := slices.Sorted(slices.Values(all))
	switch n := len(v); {
	case n == 0:
		return 0
	case n%2 == 1:
		return v[n/2]
	default:
		return (v[n/2-1] + v[n/2]) / 2
	}
}

// values in ascending order.
func values(all []*Measure, of func(*Measure) float64) []float64 {
	v := make([]float64, len(all))
	for i, m := range all {
		v[i] = of(m)
	}
	slices.Sort(v)
	return v
}
