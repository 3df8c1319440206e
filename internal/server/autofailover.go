package server

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/basics/wake"
)

const (
	// lostSitesEvery adds to the time of an automatic failover.
	lostSitesEvery = 100 * time.Millisecond
	// Pauses after a job has failed. Each attempt leaves a job behind.
	minFailoverPause, maxFailoverPause = time.Second, time.Minute
)

// failoverAttempt is the last job that was started for a lost group.
type failoverAttempt struct {
	job     string // "" once it has ended
	next    time.Time
	backoff retry.Backoff
}

// failOverLostSites starts a job for each group of links whose writer is lost, until ctx ends. The
// job needs the witness's agreement before it changes anything.
func (f *failovers) failOverLostSites(ctx context.Context) {
	attempts := map[string]*failoverAttempt{}
	wake.Every(ctx, lostSitesEvery, nil, func() {
		current := map[string]*failoverAttempt{}
		for _, lost := range f.meta.LostSites() {
			if current[lost.Group] = attempts[lost.Group]; current[lost.Group] == nil {
				current[lost.Group] = new(failoverAttempt)
			}
			f.failOver(ctx, &lost, current[lost.Group])
		}
		attempts = current
	})
}

func (f *failovers) failOver(ctx context.Context, lost *meta.LostSite, a *failoverAttempt) {
	failed := func(why string) {
		f.meta.NoteFailedFailover(lost.Group, why)
		a.job, a.next = "", time.Now().Add(a.backoff.Next(minFailoverPause, maxFailoverPause))
	}
	jobs := f.meta.Jobs().List()
	if slices.ContainsFunc(jobs, func(j *job.Job) bool { return failsOver(j, lost.Links) }) || time.Now().Before(a.next) {
		return
	}
	if i := slices.IndexFunc(jobs, func(j *job.Job) bool { return j.ID == a.job }); i >= 0 {
		failed("job " + a.job + ": " + jobs[i].Why)
		return
	}
	spec := handover.Spec{By: "automatic failover", Why: lost.Why, Site: &handover.SiteSpec{Action: handover.KindFailover, Links: lost.Links, Automatic: true}}
	j, err := f.control(settingsTimeout).CreateJob(ctx, "", handover.KindSite, spec)
	a.job = j.ID
	if err != nil {
		failed("cannot start the job: " + err.Error())
	}
}

// failsOver reports whether a job is a running failover of one of the links.
func failsOver(j *job.Job, links []string) bool {
	var spec handover.Spec
	if j.Ended() || j.Kind != handover.KindSite && j.Kind != handover.KindFailover || json.Unmarshal(j.Spec, &spec) != nil {
		return false
	}
	if spec.Site == nil {
		return slices.Contains(links, spec.Link)
	}
	return spec.Site.Action == handover.KindFailover && slices.ContainsFunc(spec.Site.Links, func(name string) bool { return slices.Contains(links, name) })
}
