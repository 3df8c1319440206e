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

// FollowPair reads the other cluster's catalog, and runs the steps that follow from it, until ctx ends. Steps that test a
// storage folder have a loop of their own, so that neither a silent cluster nor a slow folder delays the others.
func (s *Service) FollowPair(ctx context.Context) error {
	var loops sync.WaitGroup
	defer loops.Wait()
	news, failedAt := make(chan struct{}, 1), map[string]time.Time{}
	loops.Go(func() { wake.Every(ctx, stepEvery, news, func() { s.runPairSteps(ctx) }) })
	loops.Go(func() { wake.Every(ctx, PollEvery, nil, func() { s.runScheduleSteps(ctx, failedAt) }) })
	var changedAt time.Time
	for {
		pause := PollEvery
		if s.readCatalog(ctx) {
			changedAt = s.Now()
			wake.Signal(news)
		}
		if s.Now().Sub(changedAt) < PollEvery {
			pause = readSoon
		}
		if wake.Pause(ctx, pause) != nil {
			return nil
		}
	}
}

// readCatalog requests the other cluster's catalog, and reports whether it is new. An answer omits a catalog whose tag is
// known.
func (s *Service) readCatalog(ctx context.Context) (changed bool) {
	var w *PairWatch
	var remote *admin.Remote
	var knownTag, ownIdentity string
	s.Host.View(func(l *Leader) {
		if p := l.Pair; p != nil {
			w = l.PairWatch
			remote = l.Remotes[p.Remote]
			knownTag = l.PairWatch.Peer.Tag
			ownIdentity = l.Identity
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
		answer, err = admin.CatalogRoute.At(s.ClusterID).With("known", knownTag).With("cluster", ownIdentity).Call(ctx, control, nil)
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
		w.lastError = err.Error()
		return
	}
	w.askedAt, w.lastError = asked, ""
	if answer.Catalog != nil {
		w.Peer = answer
	}
}

// runPairSteps runs the steps that are due, each in a write of its own, for up to PollEvery.
func (s *Service) runPairSteps(ctx context.Context) {
	for failed, began := map[string]bool{}, s.Now(); s.Now().Sub(began) < PollEvery; {
		ran := false
		err := s.Host.Commit(ctx, "follow the pair", func(tx *Tx) { ran = tx.NextPairStep(failed) })
		if err != nil || !ran {
			return
		}
	}
}

// NextPairStep stages the first step that succeeds, and reports whether there was one. It skips those in failed, and adds
// to them. At the end of the plan, it forgets the errors of steps that are no longer due.
func (tx *Tx) NextPairStep(failed map[string]bool) bool {
	plan := tx.pairPlan()
	for _, step := range plan {
		if !step.NeedsFolderTest && !failed[step.Name] {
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

// runPairStep stages all of a step or nothing, and records a failure that needs an operator. Only a step that stores a
// schedule needs checkSchedule.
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

// runScheduleSteps runs the steps that store a schedule. Its folder must be tested without the lock, so each step runs
// twice: first to learn the schedule, and is discarded; then with the result of the test, which counts only for the same
// schedule. failedAt has the time of each failed test, by the schedule's hash, and delays the next by retryFolder.
func (s *Service) runScheduleSteps(ctx context.Context, failedAt map[string]time.Time) {
	var plan []pairing.Step
	s.Host.View(func(l *Leader) { plan = l.pairPlan() })
	maps.DeleteFunc(failedAt, func(_ string, at time.Time) bool { return s.Now().Sub(at) > retryFolder })
	for _, step := range plan {
		var wanted *job.Schedule
		if !step.NeedsFolderTest || !s.tryScheduleStep(ctx, step.Name, func(c *job.Schedule) error { wanted = c; return errUntested }) {
			continue
		}
		if wanted == nil || !failedAt[pairing.Hash(wanted)].IsZero() {
			continue
		}
		var testErr error
		if s.CheckSchedule != nil && wanted.Paused == "" {
			testErr = s.CheckSchedule(ctx, wanted)
		}
		if testErr != nil {
			failedAt[pairing.Hash(wanted)] = s.Now()
		}
		s.tryScheduleStep(ctx, step.Name, func(c *job.Schedule) error {
			if !sameJSON(c, wanted) {
				return errUntested
			}
			return testErr
		})
	}
}

// tryScheduleStep runs the step with a name if it is still due; check decides whether its schedule may be stored. It
// returns false only if the command could not be run or stored, as after a loss of the leadership, and true even if the
// step fails.
func (s *Service) tryScheduleStep(ctx context.Context, name string, check func(*job.Schedule) error) bool {
	return s.Host.Commit(ctx, name, func(tx *Tx) {
		for _, step := range tx.pairPlan() {
			if step.Name == name {
				_ = tx.runPairStep(step, check) // it records the error
			}
		}
	}) == nil
}
