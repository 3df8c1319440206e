// Package readiness answers whether the standby site of some links could take over now, and what
// applications would miss there. It only reads.
package readiness

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/protection/diagnosis"
	"github.com/pegasuskv/pegasus/internal/security/access"
)

// Verdicts, from the best to the worst.
const (
	Yes     = "yes"
	Partly  = "partly" // the rows are there, and something else is missing
	Unknown = "unknown"
	No      = "no"
)

func worse(a, b string) string {
	order := []string{Yes, Partly, Unknown, No}
	return order[max(slices.Index(order, a), slices.Index(order, b))]
}

// Control is what is read of a cluster.
type Control interface {
	Links(ctx context.Context) ([]admin.Link, error)
	Tables(ctx context.Context, dropped bool) ([]admin.Table, error)
	Partitions(ctx context.Context, table string) ([]admin.Partition, error)
	Policy(ctx context.Context) (access.Policy, error)
	Schedules(ctx context.Context) ([]admin.Schedule, error)
	Streams(ctx context.Context) ([]admin.Stream, error)
	Feeds(ctx context.Context) ([]admin.Feed, error)
}

// Site is one of the two clusters.
type Site struct {
	Name    string
	Flag    string // selects it on a command line
	Control Control
}

// Query is what Check looks at.
type Query struct {
	Here, There Site
	Links       []admin.Link // as Here has them
	OnlyLinked  bool         // leave out what is about no table of Links
	Ignore      []string     // of Kinds
}

// Report answers whether the standby of every link could take over.
type Report struct {
	TakeOver    string       `json:"take_over"`
	Links       []Link       `json:"links"`
	Differences []Difference `json:"differences"`
	Unknown     []string     `json:"unknown,omitempty"` // what could not be compared, and why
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
}

// site is what was read of a cluster.
type site struct {
	Site
	err   error // why its links or partitions are unknown
	links map[string]admin.Link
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
	s.err, s.links, s.down = err, map[string]admin.Link{}, map[string]bool{}
	for _, k := range list {
		s.links[k.Name] = k
	}
	for _, p := range partitions {
		s.down[p.Table] = s.down[p.Table] || !p.Serving
	}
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
	r := Report{TakeOver: Yes, Differences: []Difference{}}
	out, in := &direction{here, there, map[string]string{}}, &direction{there, here, map[string]string{}}
	for _, k := range q.Links {
		far, known := there.links[k.Name]
		farTable := cmp.Or(k.RemoteTable, k.Table)
		if k.Writable() || k.Inbound == nil {
			out.tables[k.Table] = farTable
			r.Links = append(r.Links, out.judge(k.Name, k.Table))
		}
		if k.Inbound != nil && (!k.Writable() || known && far.Writable() && k.GivenUp == "") {
			in.tables[farTable] = k.Table
			r.Links = append(r.Links, in.judge(k.Name, farTable))
		}
	}
	for _, k := range r.Links {
		r.TakeOver = worse(r.TakeOver, k.TakeOver)
	}
	told := map[string]bool{}
	for _, d := range []*direction{out, in} {
		if len(d.tables) > 0 {
			r.compare(ctx, d, &q, told)
		}
	}
	if len(r.Differences) > 0 {
		r.TakeOver = worse(r.TakeOver, Partly)
	}
	if len(r.Unknown) > 0 {
		r.TakeOver = worse(r.TakeOver, Unknown)
	}
	return r
}

// judge decides by the standby's own state, as a failover would.
func (d *direction) judge(name, table string) Link {
	out := Link{Link: name, Table: table, Writer: d.writer.Name, Standby: d.standby.Name, TakeOver: Yes}
	problem := func(verdict, format string, args ...any) {
		out.TakeOver, out.Problems = worse(out.TakeOver, verdict), append(out.Problems, fmt.Sprintf(format, args...))
	}
	k, applied := d.standby.links[name]
	source, known := d.writer.links[name]
	if a := cmp.Or(k.Automatic, source.Automatic); a != nil {
		out.Automatic = a.State
	}
	if diagnosis.WritesRefused(source) {
		problem(Partly, "%s REJECTS WRITES, because it has no write lease: see docs/runbooks/site-lost.md", d.writer.Name)
	}
	if applied && d.writer.err == nil && (!known || source.LeaseTerms() != k.LeaseTerms()) && source.RoleMS+k.RoleMS > 0 {
		problem(Partly, "the clusters differ in fence, fence_timeout or witness: pegasus link apply -f FILE --all")
	}
	switch {
	case source.GivenUp != "" || k.AwaitsFailback:
		problem(No, "cluster %s has taken over, and %s must be resynced: pegasus site failback", d.writer.Name, d.standby.Name)
		return out
	case d.standby.err != nil:
		problem(Unknown, "cluster %s cannot be read: %v", d.standby.Name, d.standby.err)
		return out
	case !applied || k.In == nil:
		problem(No, "cluster %s does not receive the link: pegasus link apply -f FILE --all", d.standby.Name)
		return out
	case k.GivenUp != "" && k.Automatic != nil && k.Automatic.Unconfirmable != "":
		problem(No, "a failover to %s waits for the witness, and %s", d.standby.Name, k.Automatic.Unconfirmable)
		return out
	case k.GivenUp != "" && k.Role != nil && k.Role.GrantedMS > 0:
		problem(Partly, "a failover to %s waits for the write lease of %s, which ends within %s", d.standby.Name, d.writer.Name,
			(time.Duration(k.Role.GrantedMS)*time.Millisecond + time.Second - 1).Truncate(time.Second))
		return out
	case k.GivenUp != "":
		problem(Unknown, "a failover to %s is unfinished: see pegasus job ls %s, or repeat pegasus site failover", d.standby.Name, d.standby.Flag)
		return out
	case k.Paused != "":
		problem(No, "the link is paused at %s: pegasus link resume %s %s", d.standby.Name, Word(name), d.standby.Flag)
	case source.Paused != "":
		problem(Partly, "the link is paused at %s, so a failover loses the writes since: pegasus link resume %s %s", d.writer.Name, Word(name), d.writer.Flag)
	}
	out.LagMS = k.In.LagMS
	if d.standby.down[k.Table] {
		problem(No, "a partition has no leader at %s: pegasus cluster health %s", d.standby.Name, d.standby.Flag)
	}
	d.judgeStream(&k, problem)
	if refused := cmp.Or(k.CredentialsRefused, source.CredentialsRefused); refused != "" {
		problem(Partly, "a switchover or failback would fail, because credentials are refused: %s", refused)
	}
	if a := k.Automatic; a != nil {
		switch {
		case a.Unconfirmable != "":
			problem(No, "a failover needs the witness, and %s", a.Unconfirmable)
		case a.State == admin.AutoFailingOver:
			problem(Partly, "failing over, because %s", a.Lost)
		case a.State == admin.AutoRefused:
			problem(Partly, "no automatic failover, although %s: %s. See pegasus site failover --dry-run %s", a.Lost, a.Why, d.standby.Flag)
		case a.State != admin.AutoReady:
			problem(Partly, "a failover would not be automatic: %s", a.Why)
		}
	}
	if a := source.Automatic; a != nil && a.State == admin.AutoNotReady {
		problem(Partly, "the loss of %s would stop the writes at %s: %s", d.standby.Name, d.writer.Name, a.Why)
	}
	return out
}

func (d *direction) judgeStream(k *admin.Link, problem func(verdict, format string, args ...any)) {
	why := fmt.Sprintf("see pegasus link why LINK %s", d.standby.Flag)
	for _, state := range slices.Sorted(maps.Keys(k.In.States)) {
		switch applier.State(state) {
		case applier.Running, admin.LinkPaused:
		case applier.Silent:
			problem(Partly, "nothing arrives from %s, so a failover would lose whatever it has accepted since: %s", d.writer.Name, why)
		case applier.SourceUnreachable:
			problem(Partly, "%s cannot read Kafka, so a failover needs --now and loses what is there: %s", d.standby.Name, why)
		case admin.LinkUnreported:
			problem(Unknown, "no node of %s reports the link: %s", d.standby.Name, why)
		default:
			problem(No, "the link is %s at %s: %s", state, d.standby.Name, why)
		}
	}
	if len(k.In.States) == 0 {
		problem(Unknown, "no node of %s reports the link: %s", d.standby.Name, why)
	} else if k.In.State == admin.LinkRunning && time.Duration(k.In.LagMS)*time.Millisecond > admin.StalledLag {
		problem(Partly, "%s lags by more than %s, which a failover must wait for or lose: %s", d.standby.Name, admin.StalledLag, why)
	}
	if k.Point != nil && k.Point.At.IsZero() {
		problem(No, "the table is at no consistent point: %s", why)
	}
	if in, err := links.ParseInboundConfig(k.Inbound.Config); err == nil && len(in.HashKeyPrefixes) > 0 {
		problem(Partly, "the link has hash_key_prefixes, so %s lacks all other rows", d.standby.Name)
	}
}
