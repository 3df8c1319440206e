package links

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

const (
	// readSoon replaces PollEvery for a second after a new answer: a new table takes several exchanges.
	readSoon = 250 * time.Millisecond
	// stepEvery is how often steps that wait are tried again, and retryFolder those that test a storage folder.
	stepEvery   = 500 * time.Millisecond
	retryFolder = 15 * time.Second
)

// FollowPair runs the pair until ctx ends. Neither a silent cluster nor a slow folder delays the other steps.
func (s *Service) FollowPair(ctx context.Context) error {
	var loops sync.WaitGroup
	defer loops.Wait()
	news, tested := make(chan struct{}, 1), map[string]time.Time{}
	loops.Go(func() { wake.Every(ctx, stepEvery, news, func() { s.runPairSteps(ctx) }) })
	loops.Go(func() { wake.Every(ctx, PollEvery, nil, func() { s.runSlowPairSteps(ctx, tested) }) })
	var changed time.Time
	for {
		pause := PollEvery
		if s.readCatalog(ctx) {
			changed = s.Now()
			wake.Signal(news)
		}
		if s.Now().Sub(changed) < PollEvery {
			pause = readSoon
		}
		if wake.Pause(ctx, pause) != nil {
			return nil
		}
	}
}

// readCatalog asks the other cluster, and reports whether its answer is new.
func (s *Service) readCatalog(ctx context.Context) (changed bool) {
	var w *PairWatch
	var remote *admin.Remote
	var known, self string
	s.Host.View(func(l *Leader) {
		if p := l.Pair; p != nil {
			w = l.PairWatch
			remote = l.Remotes[p.Remote]
			known = l.PairWatch.Peer.Tag
			self = l.Identity
		}
	})
	if w == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, pairing.RequestTimeout)
	defer cancel()
	asked, answer := s.Now(), admin.CatalogAnswer{}
	control, err := s.PeerControl(remote.Meta, pairing.RequestTimeout)
	if err == nil {
		answer, err = admin.CatalogRoute.At(s.ClusterID).With("known", known).With("cluster", self).Call(ctx, control, nil)
	}
	if err == nil {
		err = remote.CheckAnswer(answer.Cluster)
	}
	s.Host.Locked(func(*Leader) { w.RecordAnswer(answer, asked, err) })
	return err == nil && answer.Catalog != nil
}

// RecordAnswer records the result of a request for the catalog that was sent at asked.
func (w *PairWatch) RecordAnswer(answer admin.CatalogAnswer, asked time.Time, err error) {
	refused, _ := errors.AsType[*admin.RefusedError](err)
	w.rejected = refused != nil && refused.Status < http.StatusInternalServerError
	if err != nil {
		w.trouble = err.Error()
		return
	}
	w.asked, w.trouble = asked, ""
	if answer.Catalog != nil {
		w.Peer = answer
	}
}

// runPairSteps runs the steps that are due, each in a write of its own.
func (s *Service) runPairSteps(ctx context.Context) {
	for failed, began := map[string]bool{}, s.Now(); s.Now().Sub(began) < PollEvery; {
		ran := false
		err := s.Host.Ask(ctx, "follow the pair", func(tx *Tx) { ran = tx.NextPairStep(failed) })
		if err != nil || !ran {
			return
		}
	}
}

// NextPairStep stages the first step that succeeds, and reports whether there was one. It skips those in
// failed, and adds to them.
func (tx *Tx) NextPairStep(failed map[string]bool) bool {
	plan := tx.pairPlan()
	for _, step := range plan {
		if !step.Slow && !failed[step.Name] {
			failed[step.Name] = tx.runPairStep(step, nil) != nil
			if !failed[step.Name] {
				return true
			}
		}
	}
	maps.DeleteFunc(tx.PairWatch.failures, func(name, _ string) bool {
		return !slices.ContainsFunc(plan, func(step pairing.Step) bool { return step.Name == name })
	})
	return false
}

func (l *Leader) pairPlan() []pairing.Step {
	if l.Pair == nil {
		return nil
	}
	return l.PairSite().Plan()
}

// runPairStep stages all of a step or nothing, and records its failure. Only slow steps need checkSchedule.
func (tx *Tx) runPairStep(step pairing.Step, checkSchedule func(*job.Schedule) error) error {
	next, failures := tx.Pair.Clone(), tx.PairWatch.failures
	err := step.Run(tx.write.PairCluster("pair "+next.Name, checkSchedule), next)
	switch {
	case err == nil:
		delete(failures, step.Name)
		tx.putPair(next)
		return nil
	case errors.Is(err, pairing.ErrLater):
		delete(failures, step.Name)
	case errors.Is(err, errUntested):
	default:
		failures[step.Name] = err.Error()
		tx.Warn(tx.now, "pair "+step.Name, "a step of the pair has failed, and is retried", "step", step.Name, "error", err)
	}
	tx.discard()
	return err
}

// errUntested is the error of a step whose schedule has yet to pass Service.CheckSchedule.
var errUntested = errors.New("the folder is not tested yet")

// runSlowPairSteps runs the steps that set a schedule. tested says when each schedule was last tried, by its hash.
func (s *Service) runSlowPairSteps(ctx context.Context, tested map[string]time.Time) {
	var plan []pairing.Step
	s.Host.View(func(l *Leader) { plan = l.pairPlan() })
	maps.DeleteFunc(tested, func(_ string, at time.Time) bool { return s.Now().Sub(at) > retryFolder })
	for _, step := range plan {
		var wanted *job.Schedule
		if !step.Slow || !s.trySchedule(ctx, step.Name, func(c *job.Schedule) error { wanted = c; return errUntested }) {
			continue
		}
		if wanted == nil || !tested[pairing.Hash(wanted)].IsZero() {
			continue
		}
		var verdict error
		if s.CheckSchedule != nil && wanted.Paused == "" {
			verdict = s.CheckSchedule(ctx, wanted)
		}
		if verdict != nil {
			tested[pairing.Hash(wanted)] = s.Now()
		}
		s.trySchedule(ctx, step.Name, func(c *job.Schedule) error {
			if !same(c, wanted) {
				return errUntested
			}
			return verdict
		})
	}
}

// trySchedule runs a slow step if it is still due, and reports whether the attempt has ended.
func (s *Service) trySchedule(ctx context.Context, name string, check func(*job.Schedule) error) bool {
	return s.Host.Ask(ctx, name, func(tx *Tx) {
		for _, step := range tx.pairPlan() {
			if step.Name == name {
				_ = tx.runPairStep(step, check) // it records the error
			}
		}
	}) == nil
}
