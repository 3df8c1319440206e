package link

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// switchesView is what `pegasus site switch` prints.
type switchesView struct {
	To     string `json:"to"`
	DryRun bool   `json:"dry_run,omitempty"`
	// Gap is the longest time for which a table accepted no writes.
	Gap    time.Duration               `json:"write_gap_ns,omitempty"`
	Links  []handover.SwitchoverReport `json:"links"`
	tables pairTables
	noun   string // link or table
}

func switchesOf(s *siteCmd) switchesView {
	v := switchesView{To: s.To, DryRun: s.dryRun, tables: s.tables()}
	names := slices.Sorted(maps.Keys(s.State.Site.Links))
	v.noun = v.tables.noun(names)
	for _, name := range names {
		if r := s.State.Site.Links[name].Switchover; r != nil {
			r.DryRun, v.Gap = s.dryRun, max(v.Gap, r.Gap)
			v.Links = append(v.Links, *r)
		}
	}
	return v
}

func (v switchesView) Table() render.Table {
	t := render.Table{Columns: []string{strings.ToUpper(v.noun), "FROM", "TO", "LAG", "REVERSE LAG"}, Right: []int{3, 4}}
	round := func(d time.Duration) string { return d.Round(time.Millisecond).String() }
	loss, links := "No write is lost.", units.Plural(len(v.Links), v.noun)
	for _, r := range v.Links {
		t.Rows = append(t.Rows, []string{v.tables.name(r.Link), r.From, r.To, round(r.Behind), round(r.BackBehind)})
		if r.Filtered {
			loss = "Rows outside hash_key_prefixes stay at " + r.From + ", and are MISSING at " + r.To + "."
		}
	}
	t.Note = fmt.Sprintf("%s accepts the writes of %s now; they paused for at most %s. %s", v.To, links, round(v.Gap), loss)
	if v.DryRun {
		t.Note = fmt.Sprintf("dry run, would: switch the writes of %s to %s. %s", links, v.To, loss)
	}
	return t
}

// failoversView is what `pegasus site failover` prints.
type failoversView struct {
	Lost   string `json:"lost"` // the cluster
	DryRun bool   `json:"dry_run,omitempty"`
	// Oldest is the oldest recovery point; absent if one is unknown.
	Oldest time.Time `json:"complete_up_to,omitzero"`
	// Writable is how long it took until clients could write to all tables.
	Writable time.Duration `json:"writable_after_ns,omitempty"`
	// Links list only partitions with something to report; --link prints all.
	Links  []FailoverView `json:"links"`
	plan   bool
	tables pairTables
	pair   *pairWording // nil unless the lost cluster is that of the pair
}

// noun says what the user knows the links by.
func (v failoversView) noun() string {
	var names []string
	for _, k := range v.Links {
		names = append(names, k.Link)
	}
	return v.tables.noun(names)
}

// failoversOf summarizes a plan, or the links of a job that have opened.
func failoversOf(s *siteCmd, state *handover.SiteState, plan bool) failoversView {
	v := failoversView{Lost: s.peer.Name, DryRun: s.dryRun, plan: plan, tables: s.tables()}
	if s.ends != nil && s.ends[0].pair != nil && s.ends[0].pair.Remote == s.peer.Name {
		v.pair = new(s.wording())
	}
	if state == nil {
		return v
	}
	for _, name := range slices.Sorted(maps.Keys(state.Links)) {
		r := state.Links[name].Failover
		if r == nil || !plan && r.Writable == 0 {
			continue
		}
		view := FailoverView(*r)
		if at := view.recoveryPoint(); len(v.Links) == 0 || at.Before(v.Oldest) {
			v.Oldest = at
		}
		v.Links, v.Writable = append(v.Links, view), max(v.Writable, r.Writable)
	}
	return v
}

// recoveryPoint is zero if it is unknown.
func (v FailoverView) recoveryPoint() time.Time {
	if !v.Point.IsZero() && !v.PointPending {
		return v.Point
	}
	return v.Oldest
}

func stampOrUnknown(t time.Time) string {
	if t.IsZero() {
		return "an unknown time"
	}
	return app.StampMillis(t)
}

// warnings returns what else there is to say about the loss, each text once with its links.
func (v failoversView) warnings() (lines []string) {
	var order []string
	links := map[string][]string{}
	for _, k := range v.Links {
		texts := slices.Concat(k.otherLosses(v.plan), k.Others)
		add := func(applies bool, text string) {
			if applies {
				texts = append(texts, text)
			}
		}
		if k.Kafka != nil && !k.Kafka.Empty() {
			texts = append(texts, k.backlogText(v.plan))
		}
		add(slices.ContainsFunc(k.Partitions, func(o handover.Origin) bool { return o.Seeding }), seedingWarning)
		add(k.Torn, "THE TABLE IS AT NO CONSISTENT POINT")
		add(k.KafkaUnreachable, kafkaWarning)
		add(k.ClockAhead > 0, "the timestamps of "+v.Lost+" are ahead, so they do not say when a write was made")
		add(v.DryRun && k.ToCome != "", "more writes can be recovered: "+k.ToCome)
		add(v.DryRun && k.Fence > 0, "the fence is strict, so clients wait until the write lease of "+v.Lost+" has expired")
		for _, text := range texts {
			if v.pair != nil {
				text = v.pair.reword(text)
			}
			if links[text] == nil {
				order = append(order, text)
			}
			links[text] = append(links[text], v.tables.name(k.Link))
		}
	}
	for _, text := range order {
		lines = append(lines, someNames(links[text])+": "+strings.TrimSuffix(text, "."))
	}
	return lines
}

// someNames lists the first few of some names.
func someNames(names []string) string {
	const most = 5
	return units.Some(names, most)
}

func (v failoversView) Table() render.Table {
	t := render.Table{Columns: []string{strings.ToUpper(v.noun()), "COMPLETE UP TO", "IN KAFKA, NOT APPLIED"}}
	for _, k := range v.Links {
		backlog := "unknown"
		if k.Kafka != nil && k.Kafka.Empty() {
			backlog = "nothing"
		} else if k.Kafka != nil {
			backlog = k.Kafka.String()
		}
		t.Rows = append(t.Rows, []string{v.tables.name(k.Link), stampOrUnknown(k.recoveryPoint()), backlog})
	}
	failback := "pegasus site failback"
	if v.pair != nil {
		failback += " " + v.pair.flags
	}
	end := fmt.Sprintf("This cluster accepts the writes of %s; the failover took %s.\nWhen %s returns, run %s, which rolls back its unreplicated writes.",
		units.Plural(len(v.Links), v.noun()), v.Writable.Round(time.Millisecond), v.Lost, failback)
	if v.DryRun {
		end = "Nothing was done."
	}
	loss := fmt.Sprintf("Writes that %s accepted after %s may be lost. How many it never published is unknown.", v.Lost, stampOrUnknown(v.Oldest))
	t.Note = strings.Join(slices.Concat([]string{loss}, v.warnings(), []string{end}), "\n")
	return t
}

// question asks for the confirmation of a failover, and states what it loses.
func (v failoversView) question() string {
	text := fmt.Sprintf("fail over %s from cluster %s and accept writes here; you may LOSE writes it accepted after %s",
		units.Plural(len(v.Links), v.noun()), v.Lost, stampOrUnknown(v.Oldest))
	return strings.Join(append([]string{text}, v.warnings()...), ". ")
}
