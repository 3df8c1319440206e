package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/admin"
	"github.com/pegasuskv/pegasus/cmd/internal/metrics"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/duplication/verify"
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
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(verifyLook):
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
	all, err := own.Links(ctx)
	histories := verify.Histories(v.s.meta.Jobs().List())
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
