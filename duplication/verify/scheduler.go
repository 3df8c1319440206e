package verify

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

const (
	// scheduleEvery is how often the control plane's leader checks whether a verification is due.
	scheduleEvery  = 5 * time.Second
	controlTimeout = 10 * time.Second
)

// Scheduler starts the jobs of links that set verify_every. It keeps no state that another leader
// would miss: the jobs show what is due. Set all exported fields before use.
type Scheduler struct {
	// Control returns a client of this cluster's control plane.
	Control func(timeout time.Duration) *admin.HTTP
	// Leading reports whether this node leads the control plane, and Jobs lists its jobs.
	Leading func() bool
	Jobs    func() []*job.Job
	// Self says how to reach this cluster's nodes.
	Self   func() direct.Options
	Logger *slog.Logger

	mu   sync.Mutex // guards seen
	seen []Status
}

// Status is the outcome of a link's last scheduled verification.
type Status struct {
	Link      string
	Every     time.Duration
	At        time.Time
	Different int // keys
}

// Find is Worker.Find.
func (v *Scheduler) Find(ctx context.Context, name string) (*Link, error) {
	k, err := v.Control(controlTimeout).Link(ctx, name)
	if err != nil {
		return nil, err
	}
	if k.Inbound == nil {
		return nil, fmt.Errorf("this cluster is not a target of link %s", name)
	}
	in, err := links.ParseInboundConfig(k.Inbound.Config)
	return &Link{In: in, Table: k.Table, Target: v.Self()}, err
}

// Run starts verifications until ctx ends.
func (v *Scheduler) Run(ctx context.Context) error {
	for {
		if retry.Sleep(ctx, scheduleEvery) != nil {
			return nil
		}
		seen, err := v.step(ctx)
		if err != nil && ctx.Err() == nil {
			v.Logger.Warn("cannot start the verifications of links; retrying", "error", err)
		}
		v.mu.Lock()
		v.seen = seen
		v.mu.Unlock()
	}
}

// step starts the verifications that are due. A link that is not running is known to differ, and waits.
func (v *Scheduler) step(ctx context.Context) (seen []Status, err error) {
	if !v.Leading() {
		return nil, nil
	}
	own := v.Control(controlTimeout)
	jobs := v.Jobs() // before the links, so that no job is of a newer link
	all, err := own.Links(ctx)
	if err != nil {
		return nil, err
	}
	jobs, obsolete := verificationsOf(all, jobs)
	for _, id := range obsolete {
		err = errors.Join(err, own.CancelJob(ctx, id, "its link was removed or has failed over"))
	}
	histories := Histories(jobs)
	for i := range all {
		k := &all[i]
		every, h := verifyEvery(k), histories[k.Name]
		if every == 0 {
			continue
		}
		if h.Compared.IsZero() {
			h.Compared = k.Changed
		}
		seen = append(seen, Status{Link: k.Name, Every: every, At: h.Compared, Different: h.Different})
		if k.In != nil && k.In.State == admin.LinkRunning && !k.PeerIsLost() && h.Due(time.Now(), every) {
			_, refused := own.CreateJob(ctx, "", Kind, Spec{Link: k.Name})
			err = errors.Join(err, refused)
		}
	}
	return seen, err
}

// verificationsOf returns the jobs that compare these links, without those of earlier links of the same names. It also
// returns the ids of running jobs whose link was removed or whose source is fenced off.
func verificationsOf(all []admin.Link, jobs []*job.Job) (theirs []*job.Job, obsolete []string) {
	for _, j := range jobs {
		name := Whose(j)
		if name == "" {
			continue
		}
		i := slices.IndexFunc(all, func(k admin.Link) bool { return k.Name == name && k.Created.Unix() <= j.CreateUnix })
		if i >= 0 {
			theirs = append(theirs, j)
		}
		if j.Phase == job.Running && (i < 0 || all[i].PeerIsLost()) {
			obsolete = append(obsolete, j.ID)
		}
	}
	return theirs, obsolete
}

// verifyEvery is 0 for a link that is not verified here. Appliers report unreadable settings.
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

// Status returns the links that are verified on a schedule.
func (v *Scheduler) Status() []Status {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.seen
}
