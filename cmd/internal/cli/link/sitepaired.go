package link

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// This file has what a pair adds to a switchover, a failover and a failback.

// These waits are multiples of App.Poll.
const (
	joinPolls    = 10 // for new tables, before a switchover
	catalogPolls = 20 // for the catalog to follow the writes
	followPolls  = 60 // for a cluster that has returned
	noticePolls  = 2  // before a wait is announced, and between two announcements
)

// waitNotice returns a function that prints why the command waits, once the wait is noticeable, and
// again when the reason changes.
func (s *siteCmd) waitNotice() func(reason string) {
	since, printed := time.Now(), ""
	return func(reason string) {
		if reason != "" && reason != printed && time.Since(since) >= noticePolls*s.a.Poll {
			since, printed = time.Now(), reason
			fmt.Fprintln(s.a.Stderr, "waiting:", strings.ReplaceAll(reason, "\n", "\n  "))
		}
	}
}

// briefly calls done until it holds, and reports whether that happened in time.
func (s *siteCmd) briefly(ctx context.Context, polls time.Duration, done func() bool) bool {
	for end := time.Now().Add(polls * s.a.Poll); !done(); {
		if time.Now().After(end) || retry.Sleep(ctx, s.a.Poll/4) != nil {
			return false
		}
	}
	return true
}

// openPair connects to the clusters of the pair, if the command is about one. A failover does without the other one.
func (s *siteCmd) openPair(ctx context.Context, action string, selected *selection) error {
	pair, err := admin.PairOf(ctx, s.c)
	if pair == nil {
		return err
	}
	if s.Link != "" {
		if k, err := s.c.Link(ctx, s.Link); err != nil || k.Pair == "" {
			return nil // the command reports an error
		} else if k.Dropping {
			return app.Preconditionf("table %s was dropped at %s, and is being dropped here: to keep it, run pegasus table recall afterwards", k.Table, k.Remote)
		}
	} else if !slices.Contains(strings.Split(s.peer.Name, ","), pair.Remote) || cmp.Or(selected.group, pair.Name) != pair.Name {
		return nil
	}
	s.ends = []*pairEnd{openEnd(ctx, s.a, s.a.Client)}
	for _, r := range s.ends[0].remotes {
		if r.Name == pair.Remote && action != handover.KindFailover {
			if s.ends = append(s.ends, openEndWithin(ctx, s.a, s.a.KeysFor(r.Name, r.Meta), lostAfter)); s.ends[1].err != nil {
				return fmt.Errorf("cluster %s at %s must answer too: %w", r.Name, strings.Join(r.Meta, ", "), s.ends[1].err)
			}
		}
	}
	return s.ends[0].err
}

// refreshPair reads the clusters again, both of which must have the pair.
func refreshPair(ctx context.Context, ends []*pairEnd) error {
	for _, e := range ends {
		if err := e.refresh(ctx); err != nil {
			return fmt.Errorf("cluster %s: %w", e.info.Name, err)
		} else if e.pair == nil {
			return app.Preconditionf("cluster %s does not have the pair: run pegasus site pair if it was rebuilt, or else pegasus site unpair", e.info.Name)
		}
	}
	return nil
}

// inPair runs the body of a site command, with the links of the pair that can take part.
func (s *siteCmd) inPair(ctx context.Context, action string, selected *selection, body func(context.Context, *siteCmd) error) error {
	if all, _ := s.c.Links(ctx); slices.ContainsFunc(all, isReplaced) { // the command reports an error
		return app.Preconditionf("%w", admin.ReplacedError(all[slices.IndexFunc(all, isReplaced)].Remote))
	}
	err := s.openPair(ctx, action, selected)
	defer closeEnds(s.ends)
	switch {
	case err != nil:
		return err
	case s.ends == nil:
		return body(ctx, s)
	case action == handover.KindFailback:
		err = s.awaitReturn(ctx)
	case action == handover.KindSwitchover && s.Link == "":
		err = s.awaitJoining(ctx)
	}
	if err != nil {
		return err
	}
	if s.Link == "" {
		if err := s.takePairLinks(action); err != nil {
			return err
		}
	}
	if err = body(ctx, s); err == nil && !s.dryRun && action != handover.KindFailback {
		s.awaitCatalog(ctx)
	}
	if err != nil && s.Link == "" && s.ends[0].pair != nil && s.tables().noun(s.Site.Links) == "table" {
		return rewordedError{err, s.wording().reword}
	}
	return err
}

// awaitJoining gives new tables a short time to become protected.
func (s *siteCmd) awaitJoining(ctx context.Context) (err error) {
	notice := s.waitNotice()
	s.briefly(ctx, joinPolls, func() bool {
		if err = refreshPair(ctx, s.ends); err != nil || len(s.joining()) == 0 {
			return true
		}
		notice("the copies of these links are not current yet: " + someNames(s.joining()))
		return false
	})
	return err
}

// joining lists the links that either cluster does not count as protected. Some may not exist yet.
func (s *siteCmd) joining() (names []string) {
	for _, e := range s.ends {
		has := byName(e.links)
		names = append(names, e.pairLinks(func(k *admin.Link) bool { return k.Joining })...)
		for _, t := range e.pair.Tables {
			if t.Link != "" && has[t.Link].Name == "" {
				names = append(names, t.Link)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// takePairLinks replaces the pair's links among the selected ones by those that take part.
func (s *siteCmd) takePairLinks(action string) error {
	var apart []string
	if action != handover.KindFailback {
		apart = s.joining()
	}
	s.links = slices.DeleteFunc(s.links, func(k admin.Link) bool { return k.Pair != "" })
	for _, k := range s.ends[0].links {
		if k.Pair != "" && !k.Dropping && !slices.Contains(apart, k.Name) {
			s.links = append(s.links, k)
		}
	}
	then := "Their writes follow once their copies are current"
	if action == handover.KindFailover {
		then = "To open one here with the rows that it has, repeat the command with --link"
	}
	if len(apart) > 0 {
		var names []string
		for _, link := range apart {
			if name := s.tables().name(link); name != link && action == handover.KindFailover {
				names = append(names, name+" (--link "+link+")")
			} else {
				names = append(names, name)
			}
		}
		s.a.Warn(fmt.Sprintf("unprotected tables are left out: %s. %s", someNames(names), then))
	}
	if len(s.links) == 0 && action != handover.KindFailback {
		return app.Preconditionf("pair %s has no protected table, and its catalog moves only with the writes of one: see pegasus site status, "+
			"or end the pair with pegasus site unpair", s.ends[0].pair.Name)
	}
	return nil
}

// switchLatecomers moves the tables that have joined the pair between the choice of the links and their switchover.
// Once is enough, because the former writer lets no table join after that (pairing.P4).
func (s *siteCmd) switchLatecomers(ctx context.Context) error {
	if err := refreshPair(ctx, s.ends); err != nil {
		return nil // the switchover is done, and awaitCatalog reports this
	}
	settled := append(s.joining(), s.Site.Links...)
	s.links = slices.DeleteFunc(slices.Clone(s.ends[0].links), func(k admin.Link) bool {
		return k.Pair == "" || slices.Contains(settled, k.Name)
	})
	s.Site.Links = nil
	far := byName(s.ends[1].links)
	if !s.chooseUnmoved(far) {
		return nil
	}
	if err := s.switchChosen(ctx, far); err != nil {
		return fmt.Errorf("the other tables have moved, but not these new ones: %s: repeat the command: %w", someNames(s.Site.Links), err)
	}
	return nil
}

// awaitCatalog waits until the only writer of all tables accepts changes of the catalog.
func (s *siteCmd) awaitCatalog(ctx context.Context) {
	why, notice := "", s.waitNotice()
	if !s.briefly(ctx, catalogPolls, func() bool {
		if why != "" {
			notice("the catalog has not followed the writes yet")
		}
		if err := refreshPair(ctx, s.ends); err != nil {
			why = err.Error()
			return false
		}
		writers := slices.DeleteFunc(slices.Clone(s.ends), func(e *pairEnd) bool {
			return e.written() == 0 || len(e.pairLinks(func(k *admin.Link) bool { return !k.Joining && !k.HoldsToken() })) > 0
		})
		why = ""
		if len(writers) == 1 {
			why = writers[0].pair.Refusal
		} else if len(writers) == 0 && s.Link == "" { // a table has joined while the others moved
			why = s.ends[0].pair.Refusal
		}
		return why == ""
	}) {
		s.a.Warn("the catalog has not followed the writes yet: " + why)
	}
}

// awaitReturn waits until a cluster that was lost follows the catalog, and has the links to fail back. It then lists the
// changes that this has undone.
func (s *siteCmd) awaitReturn(ctx context.Context) error {
	notice := s.waitNotice()
	err := s.a.Await(ctx, s.a.Poll/4, followPolls*s.a.Poll, func() (string, error) {
		if err := refreshPair(ctx, s.ends); err != nil {
			return "", err
		}
		for i, e := range s.ends {
			if survivor := s.ends[1-i]; len(survivor.fenced()) > 0 && len(e.fenced()) == 0 { // of two failovers, the failback chooses one
				s.unsent = e.pair.Unsent
				lag := e.lagsBehind(survivor)
				if lag == "" {
					continue
				}
				if e.pair.Terms != survivor.pair.Terms { // e does not follow the catalog until an operator acts
					return "", fmt.Errorf("cannot fail back: the clusters have different settings for the pair, so %s cannot follow the catalog of %s: "+
						"run pegasus site pair %[2]s %[1]s, and then repeat the failback", e.pair.Site, survivor.pair.Site)
				}
				pending := strings.Join(append([]string{lag}, e.pair.Troubles()...), "\n")
				notice(pending)
				return pending, nil
			}
		}
		return "", nil
	})
	if len(s.unsent) > 0 {
		s.a.Warn("new tables and restrictions of access are kept; repeat the other changes below if you still want them")
	}
	for _, c := range s.unsent {
		s.a.Warn(fmt.Sprintf("the lost cluster never sent this change: %s (%s)", c.What, strings.TrimSuffix(app.Stamp(c.Time)+", "+c.By, ", ")))
	}
	return err
}

// failbacksView is what `pegasus site failback` prints.
type failbacksView struct {
	app.Done
	Unsent []admin.CatalogChange `json:"unsent,omitempty"`
}
