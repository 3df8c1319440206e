package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// headlineName stands for headlineRows in --rows.
const headlineName = "headline"

// headlineRows are the rows of the main page, which one run measures on one commit. Short ones come first.
var headlineRows = []string{
	"write64", "write2048", "read256", "parts1", "parts64", "parts1024", "idle",
	"cold-get-local", "cold-get-1ms", "cold-get-3ms", "cold-write-3ms", "cold-write-20ms", "cold-batch-3ms", "cold-batch-20ms",
	"cold-100kb-3ms", "cold-1mib-3ms", "rebuild", "initial-sync",
	"link-peak", "restore", "restore-one", "replay", "backup-live", "ttl", "fill", "fill-reads", "fill-backup", "hbase", "ycsb-slow", "ycsb-local",
}

func (r *row) headline() bool { return slices.Contains(headlineRows, r.name) }

// summaryLine is a line of the table that opens the main page.
type summaryLine struct{ Measure, Result string }

// summarize returns the lines for which all figures are recorded.
func summarize(f *Figures) []summaryLine {
	s := &summary{Figures: f}
	s.addBeyondMemory()
	s.add("writes relative to etcd, 64 / 2,048 clients", s.ratio("write64"), s.ratio("write2048"))
	s.add("linearizable reads relative to etcd", s.ratio("read256"))
	s.add("memory relative to etcd in those three runs", s.memory("write64"), s.memory("write2048"), s.memory("read256"))
	s.add("writes with 64 / 1,024 partitions, relative to 1", s.relative("parts64", "parts1"), s.relative("parts1024", "parts1"))
	s.add("failed writes in those runs", s.errors("parts1", "parts64", "parts1024"))
	s.add("CPU of three idle nodes with 1,024 partitions", s.figure("idle", "cpu"))
	s.add("YCSB A / B / C: throughput relative to HBase", s.mixes("hbase", "peak")...)
	s.add("YCSB A / B / C: p99 relative to HBase, at equal load", s.mixes("hbase", "p99")...)
	s.add("YCSB A / B / C: p99.9 relative to HBase, at equal load", s.mixes("hbase", "p999")...)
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
	s.add("initial sync of a link: speed / CPU per GiB", s.figure("initial-sync", "speed"), s.figure("initial-sync", "cpu"))
	s.add("rebuilding a node: speed / relative to a plain synced copy", s.figure("rebuild", "speed"), s.figure("rebuild", "relative"))
	s.add("write p99 while rows expire, relative to without a TTL", s.figure("ttl", "p99"))
	return s.lines
}

func (s *summary) addBeyondMemory() {
	s.add("gets beyond memory on the local disk", s.figure("cold-get-local", "gets"))
	s.add("gets beyond memory on a 3 ms disk: rate / relative to fio", s.figure("cold-get-3ms", "gets"), s.figure("cold-get-3ms", "fio"))
	s.add("median of a cached get at half of that load", s.figure("cold-get-3ms", "cached"))
	s.add("cold increments / conditional writes on a 3 ms disk, relative to cold gets", s.figure("cold-write-3ms", "incr"), s.figure("cold-write-3ms", "cas"))
	s.add("median of a cached get beside cold conditional writes on a 20 ms disk", s.figure("cold-write-20ms", "cas-cached"))
	s.add("BatchGet of 100 cold keys on a 3 ms disk, in disk latencies", s.figure("cold-batch-3ms", "batch"))
	ycsb := func(row string, delay time.Duration) {
		what := "YCSB A / B / C beyond memory, " + diskName(delay)
		s.add(what+": throughput relative to [the better rival](#ycsb-beyond-memory)", s.mixes(row, delay.String()+"-peak")...)
		s.add(what+": p99 relative to the better rival", s.mixes(row, delay.String()+"-p99")...)
	}
	ycsb("ycsb-local", 0)
	ycsb("ycsb-slow", time.Millisecond)
	ycsb("ycsb-slow", 3*time.Millisecond)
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

func (s *summary) mixes(row, key string) (all []string) {
	for _, mix := range ycsbMixes {
		all = append(all, s.figure(row, mix.name+"-"+key))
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
