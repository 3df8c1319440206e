// Package readiness answers whether the standby site of some links could take over now, and what
// applications would miss there. It only reads.
package readiness

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
)

// The texts of linkverdict.Answer, from the best to the worst.
const (
	Yes     = "yes"
	Partly  = "partly" // the rows are there, and something else is missing
	Unknown = "unknown"
	No      = "no"
)

// Control is what is read of a cluster.
type Control interface {
	admin.Cluster // for a survey
	routes.Sender
	Links(ctx context.Context) ([]admin.Link, error)
	Tables(ctx context.Context, dropped bool) ([]admin.Table, error)
	Events(ctx context.Context, q admin.EventQuery) (admin.EventList, error)
	Policy(ctx context.Context) (access.Policy, error)
	WhoAmI(ctx context.Context) (admin.Caller, error)
	Schedules(ctx context.Context) ([]admin.Schedule, error)
	Streams(ctx context.Context) ([]admin.Stream, error)
	Feeds(ctx context.Context) ([]admin.Feed, error)
	Jobs(ctx context.Context) ([]admin.Job, error)
	Pair(ctx context.Context) (*admin.Pair, error)
}

// Site is one of the two clusters.
type Site struct {
	Name    string
	ID      uint8
	Flag    string // selects it on a command line
	Control Control
}

// Query is what Check looks at.
type Query struct {
	Here, There Site
	Third       []*linkverdict.Site // the other clusters that the tables are linked with
	Links       []admin.Link        // as Here has them
	Group       string              // of Links, if any: leave out what is about none of their tables
	Ignore      []string            // of Kinds
}

// Report answers whether the standby of every link could take over.
type Report struct {
	TakeOver    string          `json:"take_over"`
	Links       []Link          `json:"links"`
	Differences []Difference    `json:"differences"`
	Unknown     []string        `json:"unknown,omitempty"` // what could not be compared, and why
	Warnings    []admin.Finding `json:"-"`                 // differences that leave applications working
	Stopped     []admin.Finding `json:"-"`                 // the standbys that do not serve
	Remedy      string          `json:"-"`                 // if the other cluster runs, but its certificate is not trusted
	// Everything that is wrong, with warnings that do not change take_over: each cause and then its consequences, the worst first.
	Findings []admin.Finding `json:"findings,omitempty"`
	// The pair of the two clusters, as the owner of its catalog sees it if that answers.
	Pair *admin.Pair `json:"pair,omitempty"`
}

// Link is one direction of a link. An active-active link has two.
type Link struct {
	Link     string `json:"link"`
	Table    string `json:"table"` // at the writer
	Writer   string `json:"writer"`
	Standby  string `json:"standby"`
	TakeOver string `json:"take_over"`
	LagMS    int64  `json:"lag_ms,omitempty"`
	// Automatic is the admin.Automatic.State of the standby, or else of the writer; absent without a witness.
	Automatic string   `json:"automatic,omitempty"`
	Problems  []string `json:"problems,omitempty"`
	Codes     []string `json:"codes,omitempty"` // of Problems
	Summaries []string `json:"-"`               // Problems, for a linkverdict.Digest
	Paired    bool     `json:"-"`               // a pair has made the link
}

// site is what was read of a cluster.
type site struct {
	Site
	err   error // why its links or partitions are unknown
	links map[string]admin.Link
	pair  *admin.Pair     // with the other cluster
	down  map[string]bool // tables with a partition that has no leader
}

// readWithin bounds the wait for a cluster that may be lost.
const readWithin = 5 * time.Second

func (s *site) read(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, readWithin)
	defer cancel()
	list, err := s.Control.Links(ctx)
	var partitions []admin.Partition
	if err == nil {
		partitions, err = s.Control.Partitions(ctx, "")
	}
	if err == nil {
		s.pair, err = admin.PairOf(ctx, s.Control)
	}
	s.err = err
	s.links = map[string]admin.Link{}
	s.down = map[string]bool{}
	for _, k := range list {
		s.links[k.Name] = k
	}
	for _, p := range partitions {
		s.down[p.Table] = s.down[p.Table] || !p.Serving
	}
}

func (s *site) reported() *linkverdict.Site {
	list := slices.SortedFunc(maps.Values(s.links), func(a, b admin.Link) int { return cmp.Compare(a.Name, b.Name) })
	return &linkverdict.Site{Name: s.Name, ID: s.ID, Flag: s.Flag, Links: list, Err: s.err, Down: s.down}
}

// direction is a writer and its standby, with the standby's name of each linked table.
type direction struct {
	writer, standby *site
	tables          map[string]string
}

// Check reads both clusters.
func Check(ctx context.Context, q Query) Report {
	here, there := &site{Site: q.Here}, &site{Site: q.There}
	var reading sync.WaitGroup
	reading.Go(func() { here.read(ctx) })
	there.read(ctx)
	reading.Wait()
	r := Report{Differences: []Difference{}}
	out, in := &direction{here, there, map[string]string{}}, &direction{there, here, map[string]string{}}
	here.keepPair(there, q.Group)
	there.keepPair(here, q.Group)
	selected, worst := map[string]bool{}, r.judgePair(here, there)
	for _, k := range q.Links {
		selected[k.Name] = !k.Dropping
	}
	near := here.reported()
	if near.Err != nil { // it has answered a moment ago
		near.Links = q.Links
		near.Err = nil
		worst = max(worst, linkverdict.Unknown)
	}
	others := append([]*linkverdict.Site{there.reported()}, q.Third...)
	for _, d := range linkverdict.Judge(near, others, func(k *admin.Link) bool { return selected[k.Name] }) {
		if !d.ToStandby() {
			continue
		}
		way := out
		table := d.Near.Table
		copied := cmp.Or(d.Near.RemoteTable, d.Near.Table)
		if d.Outbound() == d.Reversed() {
			way, table, copied = in, copied, table
		}
		answer := d.TakeOver()
		if d.Near.Joining { // the other tables fail over without it
			answer = linkverdict.Partly
		}
		way.tables[table], worst = copied, max(worst, answer)
		r.Links = append(r.Links, linkOf(d, table))
		r.Findings = append(r.Findings, limitsOf(d)...)
	}
	told := map[string]bool{}
	for _, d := range []*direction{out, in} {
		if len(d.tables) > 0 || len(r.Links) == 0 && d.writer.pair.Owns() {
			r.compare(ctx, d, &q, told)
		}
	}
	if len(r.Differences) > 0 {
		worst = max(worst, linkverdict.Partly)
	}
	if len(r.Unknown) > 0 {
		worst = max(worst, linkverdict.Unknown)
	}
	if len(r.Stopped) > 0 {
		worst = linkverdict.No
	}
	r.TakeOver = worst.String()
	r.conclude(here, there)
	return r
}

// linkOf shows the findings that limit a failover in one direction.
func linkOf(d *linkverdict.Direction, table string) Link {
	out := Link{Link: d.Near.Name, Table: table, Writer: d.Writer(), Standby: d.Target.Cluster, TakeOver: d.TakeOver().String(), Paired: d.Near.Pair != ""}
	if d.Reversed() {
		out.Writer, out.Standby = d.Target.Cluster, d.Source.Cluster
	}
	if a := cmp.Or(d.Target.Automatic, d.Source.Automatic); a != nil {
		out.Automatic = a.State
	}
	if d.Target.In != nil {
		out.LagMS = d.Target.In.LagMS
	}
	for _, f := range d.Findings {
		if f.TakeOver != linkverdict.Yes {
			out.Codes, out.Summaries = append(out.Codes, f.Code), append(out.Summaries, f.Summary)
			out.Problems = append(out.Problems, strings.ReplaceAll(f.Summary, linkverdict.LinkPlaceholder, out.Link))
		}
	}
	return out
}
