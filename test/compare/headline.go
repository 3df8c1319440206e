package main

import (
	"fmt"
	"slices"
	"strings"
)

// headlineName stands for headlineRows in --rows.
const headlineName = "headline"

// headlineRows are the rows of the main page, which one run measures on one commit. Short ones come first.
var headlineRows = []string{
	"write64", "write2048", "read256", "parts1", "parts64", "parts1024", "idle",
	"link-peak", "restore", "replay", "backup-live", "fill", "fill-reads", "fill-backup", "hbase",
}

func (r *row) headline() bool { return slices.Contains(headlineRows, r.name) }

// summaryLine is a line of the table that opens the main page.
type summaryLine struct{ Measure, Result string }

// summarize returns the lines for which all figures are recorded.
func summarize(f *Figures) []summaryLine {
	s := &summary{Figures: f}
	s.add("writes relative to etcd, 64 / 2,048 clients", s.ratio("write64"), s.ratio("write2048"))
	s.add("linearizable reads relative to etcd", s.ratio("read256"))
	s.add("memory relative to etcd in those three runs", s.memory("write64"), s.memory("write2048"), s.memory("read256"))
	s.add("writes with 64 / 1,024 partitions, relative to 1", s.relative("parts64", "parts1"), s.relative("parts1024", "parts1"))
	s.add("failed writes in those runs", s.errors("parts1", "parts64", "parts1024"))
	s.add("CPU of three idle nodes with 1,024 partitions", s.figure("idle", "cpu"))
	s.add("YCSB A / B / C: throughput relative to HBase", s.mixes("peak")...)
	s.add("YCSB A / B / C: p99 relative to HBase, at equal load", s.mixes("p99")...)
	s.add("YCSB A / B / C: p99.9 relative to HBase, at equal load", s.mixes("p999")...)
	steady := byKey(s.figuresOf("fill"), "steady")
	s.add(fmt.Sprintf("filling one node to %s: %s", s.figure("fill", "size"), steady.What), s.figure("fill", "steady"))
	s.add("bytes written to disk per user byte in that fill", s.figure("fill", "amplification"))
	s.add("peak memory in that fill", s.figure("fill", "rss"))
	s.add("reads of 90 % absent keys in that table, relative to hits in a small one", s.figure("fill-reads", "absent"))
	s.add("backup of that table with default settings: speed / relative to a plain copy",
		s.figure("fill-backup", "speed"), s.figure("fill-backup", "relative"))
	s.add("write p99 during a backup, relative to without one", s.figure("backup-live", "p99"))
	s.add("restore relative to one unsynced copy / a synced copy per replica", s.figure("restore", "unsynced"), s.figure("restore", "synced"))
	s.add("log replay: speed / relative to release 0.1.0", s.figure("replay", "replay"), s.figure("replay", "relative"))
	s.add("linked table: peak / relative to an unlinked one", s.figure("link-peak", peakFigure), s.figure("link-peak", "relative"))
	s.add("duplication lag at half of that peak, p50 / p99", s.figure("link-peak", "lag50"), s.figure("link-peak", "lag99"))
	return s.lines
}

// summary builds summary lines. Its methods return "" for a figure that is not recorded.
type summary struct {
	*Figures
	lines []summaryLine
}

func (s *summary) add(measure string, results ...string) {
	if !slices.Contains(results, "") {
		s.lines = append(s.lines, summaryLine{measure, strings.Join(results, " / ")})
	}
}

func (s *summary) figuresOf(row string) []Figure {
	if got := s.special(row); got != nil {
		return got.Figures
	}
	return nil
}

func (s *summary) figure(row, key string) string {
	if f := byKey(s.figuresOf(row), key); f.Key != "" {
		return f.result()
	}
	return ""
}

func (s *summary) mixes(key string) (all []string) {
	for _, mix := range ycsbMixes {
		all = append(all, s.figure("hbase", mix.name+"-"+key))
	}
	return all
}

func (s *summary) ratio(row string) string {
	if c := s.comparison(row); c != nil {
		return number(c.Ratio()) + "x"
	}
	return ""
}

func (s *summary) memory(row string) string {
	if c := s.comparison(row); c != nil {
		return number(quotient(float64(peakMemory(c.Ours)), float64(peakMemory(c.Rivals)))) + "x"
	}
	return ""
}

func (s *summary) relative(row, base string) string {
	if c, b := s.comparison(row), s.comparison(base); c != nil && b != nil {
		return number(quotient(c.Us(), b.Us())) + "x"
	}
	return ""
}

func (s *summary) errors(rows ...string) string {
	var n int64
	for _, row := range rows {
		c := s.comparison(row)
		if c == nil {
			return ""
		}
		n += errorsOf(c.Ours)
	}
	return fmt.Sprint(n)
}
