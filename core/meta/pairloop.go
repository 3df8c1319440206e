package meta

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
	"github.com/pegasuskv/pegasus/internal/rules/pairing"
)

const (
	// readSoon replaces links.PollEvery for a second after a new answer: a new table takes several exchanges.
	readSoon = 250 * time.Millisecond
	// stepEvery is how often steps that wait are tried again, and retryFolder those that test a storage folder.
	stepEvery   = 500 * time.Millisecond
	retryFolder = 15 * time.Second
)

// pairFollower reads the catalog of the pair's other cluster, and runs the steps that follow from it.
type pairFollower struct {
	opts   *Options
	view   func(func(*leading) outcome) outcome
	locked func(func())
	ask    func(ctx context.Context, what string, run func(*tx) outcome) error
}

// followPair runs the pair until ctx ends. Neither a silent cluster nor a slow folder delays the other steps.
func (pf *pairFollower) followPair(ctx context.Context) error {
	var loops sync.WaitGroup
	defer loops.Wait()
	news, tested := make(chan struct{}, 1), map[string]time.Time{}
	loops.Go(func() { wake.Every(ctx, stepEvery, news, func() { pf.runPairSteps(ctx) }) })
	loops.Go(func() { wake.Every(ctx, links.PollEvery, nil, func() { pf.runSlowPairSteps(ctx, tested) }) })
	var changed time.Time
	for {
		pause := links.PollEvery
		if pf.readCatalog(ctx) {
			changed = pf.opts.Now()
			wake.Signal(news)
		}
		if pf.opts.Now().Sub(changed) < links.PollEvery {
			pause = readSoon
		}
		if wake.Pause(ctx, pause) != nil {
			return nil
		}
	}
}

// readCatalog asks the other cluster, and reports whether its answer is new.
func (pf *pairFollower) readCatalog(ctx context.Context) (changed bool) {
	var w *pairWatch
	var remote *admin.Remote
	var known, self string
	pf.view(func(l *leading) outcome {
		if p := l.state.Pair; p != nil {
			w = l.pairWatch
			remote = l.state.Remotes[p.Remote]
			known = l.pairWatch.peer.Tag
			self = l.links.Identity
		}
		return done
	})
	if w == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, pairing.RequestTimeout)
	defer cancel()
	asked, answer := pf.opts.Now(), admin.CatalogAnswer{}
	control, err := pf.opts.PeerControl(remote.Meta, pairing.RequestTimeout)
	if err == nil {
		answer, err = admin.CatalogRoute.At(pf.opts.ClusterID).With("known", known).With("cluster", self).Call(ctx, control, nil)
	}
	if err == nil {
		err = remote.CheckAnswer(answer.Cluster)
	}
	pf.locked(func() { w.hear(answer, asked, err) })
	return err == nil && answer.Catalog != nil
}

func (w *pairWatch) hear(answer admin.CatalogAnswer, asked time.Time, err error) {
	refused, _ := errors.AsType[*admin.RefusedError](err)
	w.rejected = refused != nil && refused.Status < http.StatusInternalServerError
	if err != nil {
		w.trouble = err.Error()
		return
	}
	w.asked, w.trouble = asked, ""
	if answer.Catalog != nil {
		w.peer = answer
	}
}

// runPairSteps runs the steps that are due, each in a write of its own.
func (pf *pairFollower) runPairSteps(ctx context.Context) {
	for failed, began := map[string]bool{}, pf.opts.Now(); pf.opts.Now().Sub(began) < links.PollEvery; {
		ran := false
		err := pf.ask(ctx, "follow the pair", func(tx *tx) outcome { ran = tx.nextPairStep(failed); return done })
		if err != nil || !ran {
			return
		}
	}
}

// nextPairStep stages the first step that succeeds, and reports whether there was one. It skips those in
// failed, and adds to them.
func (tx *tx) nextPairStep(failed map[string]bool) bool {
	plan := tx.l.pairPlan()
	for _, step := range plan {
		if !step.Slow && !failed[step.Name] {
			if failed[step.Name] = tx.runPairStep(step, &pairCluster{tx: tx}) != nil; !failed[step.Name] {
				return true
			}
		}
	}
	maps.DeleteFunc(tx.l.pairWatch.failures, func(name, _ string) bool {
		return !slices.ContainsFunc(plan, func(step pairing.Step) bool { return step.Name == name })
	})
	return false
}

func (l *leading) pairPlan() []pairing.Step {
	if l.state.Pair == nil {
		return nil
	}
	return l.pairSite(l.state).Plan()
}

// runPairStep stages all of a step or nothing, and records its failure.
func (tx *tx) runPairStep(step pairing.Step, c *pairCluster) error {
	next, failures := tx.state().Pair.Clone(), tx.l.pairWatch.failures
	tx.by = "pair " + next.Name
	err := step.Run(c, next)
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
		tx.l.warn(tx.now, "pair "+step.Name, "a step of the pair has failed, and is retried", "step", step.Name, "error", err)
	}
	tx.discard()
	return err
}

// errUntested is the error of a step whose schedule has yet to pass the SettingChecks.
var errUntested = errors.New("the folder is not tested yet")

// runSlowPairSteps runs the steps that set a schedule. tested says when each schedule was last tried, by its hash.
func (pf *pairFollower) runSlowPairSteps(ctx context.Context, tested map[string]time.Time) {
	var plan []pairing.Step
	pf.view(func(l *leading) outcome { plan = l.pairPlan(); return done })
	maps.DeleteFunc(tested, func(_ string, at time.Time) bool { return pf.opts.Now().Sub(at) > retryFolder })
	for _, step := range plan {
		var wanted *job.Schedule
		if !step.Slow || !pf.trySchedule(ctx, step.Name, func(c *job.Schedule) error { wanted = c; return errUntested }) {
			continue
		}
		if wanted == nil || !tested[pairing.Hash(wanted)].IsZero() {
			continue
		}
		var verdict error
		if pf.opts.SettingChecks != nil && wanted.Paused == "" {
			verdict = pf.opts.SettingChecks.Schedule(ctx, wanted)
		}
		if verdict != nil {
			tested[pairing.Hash(wanted)] = pf.opts.Now()
		}
		pf.trySchedule(ctx, step.Name, func(c *job.Schedule) error {
			if !same(c, wanted) {
				return errUntested
			}
			return verdict
		})
	}
}

// trySchedule runs a slow step if it is still due, and reports whether the attempt has ended.
func (pf *pairFollower) trySchedule(ctx context.Context, name string, check func(*job.Schedule) error) bool {
	return pf.ask(ctx, name, func(tx *tx) outcome {
		for _, step := range tx.l.pairPlan() {
			if step.Name == name {
				_ = tx.runPairStep(step, &pairCluster{tx: tx, checkSchedule: check}) // it records the error
			}
		}
		return done
	}) == nil
}
