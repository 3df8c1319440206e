package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/metrics"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/duplication/verify"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/retry"
)

// verifyLook is how often the control plane's leader looks whether a link is to be verified.
const verifyLook = 5 * time.Second

// verifier begins the jobs of links that say verify_every. It remembers nothing that another leader would miss: the jobs say what is due.
type verifier struct {
	s *Server

	mu   sync.Mutex // guards seen
	seen []metrics.Verified
}

// jobs is the runner of verifications.
func (v *verifier) jobs() *job.BackgroundRunner { return job.Background(&verify.Worker{Find: v.find}) }

func (v *verifier) find(ctx context.Context, name string) (*verify.Link, error) {
	k, err := v.s.control(settingsTimeout).Link(ctx, name)
	if err != nil {
		return nil, err
	}
	if k.Inbound == nil {
		return nil, fmt.Errorf("nothing is received here by link %s", name)
	}
	in, err := links.ParseInboundConfig(k.Inbound.Config)
	return &verify.Link{In: in, Table: k.Table, Target: v.s.self(v.s.log.With("part", "verify"))}, err
}

// run goes on until ctx ends.
func (v *verifier) run(ctx context.Context) error {
	for {
		if retry.Sleep(ctx, verifyLook) != nil {
			return nil
		}
		seen, err := v.step(ctx)
		if err != nil && ctx.Err() == nil {
			v.s.log.Warn("verifications of links cannot be begun, trying again", "error", err)
		}
		v.mu.Lock()
		v.seen = seen
		v.mu.Unlock()
	}
}

// step begins what is due. A link that does not run waits: that it differs is known.
func (v *verifier) step(ctx context.Context) (seen []metrics.Verified, err error) {
	if !v.s.meta.Leading() {
		return nil, nil
	}
	own := v.s.control(settingsTimeout)
	jobs := v.s.meta.Jobs().List() // first: none of them is of a link that is newer than the list
	all, err := own.Links(ctx)
	if err != nil {
		return nil, err
	}
	jobs, pointless := verificationsOf(all, jobs)
	for _, id := range pointless {
		err = errors.Join(err, own.CancelJob(ctx, id, "its link was removed, or its source given up"))
	}
	histories := verify.Histories(jobs)
	for i := range all {
		k := &all[i]
		every, h := verifyEvery(k), histories[k.Name]
		if every == 0 {
			continue
		}
		if h.Compared.IsZero() {
			h.Compared = k.Changed
		}
		seen = append(seen, metrics.Verified{Link: k.Name, Every: every, At: h.Compared, Different: h.Different})
		if k.In != nil && k.In.State == admin.LinkRunning && k.GivenUp == "" && h.Due(time.Now(), every) {
			_, refused := own.CreateJob(ctx, "", verify.Kind, verify.Spec{Link: k.Name})
			err = errors.Join(err, refused)
		}
	}
	return seen, err
}

// verificationsOf returns the jobs that compare these links, without those of earlier links of the same names. Pointless are the ids of jobs that still run
// though nothing keeps their tables equal any more.
func verificationsOf(all []admin.Link, jobs []*job.Job) (theirs []*job.Job, pointless []string) {
	for _, j := range jobs {
		name := verify.Whose(j)
		if name == "" {
			continue
		}
		i := slices.IndexFunc(all, func(k admin.Link) bool { return k.Name == name && k.Created.Unix() <= j.CreateUnix })
		if i >= 0 {
			theirs = append(theirs, j)
		}
		if j.Phase == job.Running && (i < 0 || all[i].GivenUp != "") {
			pointless = append(pointless, j.ID)
		}
	}
	return theirs, pointless
}

// verifyEvery is 0 for a link that is not verified here. Of one that cannot be read the appliers tell.
func verifyEvery(k *admin.Link) time.Duration {
	if k.Inbound == nil {
		return 0
	}
	in, err := links.ParseInboundConfig(k.Inbound.Config)
	if err != nil {
		return 0
	}
	return time.Duration(in.VerifyEveryMS) * time.Millisecond
}

// status is what the last step has seen.
func (v *verifier) status() []metrics.Verified {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.seen
}
