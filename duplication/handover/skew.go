package handover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Timestamps never go back, so a clock that was ahead for a moment leaves its cluster's timestamps
// ahead until real time has caught up. Other clusters refuse them until they are told to accept them.

// ClockAccepter is implemented by a Control that can accept timestamps ahead of its clocks.
type ClockAccepter interface {
	AcceptClock(ctx context.Context, link string, q admin.AcceptClock) error
}

// acceptClock makes a cluster accept timestamps up to seen, although they are ahead of its clock by up to maxAhead; 0 =
// admin.DefaultMaxAhead.
func (s *Site) acceptClock(ctx context.Context, seen time.Time, maxAhead time.Duration) error {
	control, ok := s.control.(ClockAccepter)
	if !ok {
		return refusef("cluster %s cannot accept timestamps that are ahead of its clock", s.Name)
	}
	q := admin.AcceptClock{Seen: seen, MaxAheadMS: maxAhead.Milliseconds(), Because: admin.Because{By: s.request.By, Why: s.request.Why}}
	if err := control.AcceptClock(ctx, s.Link.Name, q); err != nil {
		return fmt.Errorf("cluster %s: %w", s.Name, err)
	}
	return nil
}

// errAwaitsClock ends the drain of a plan, which must change nothing.
var errAwaitsClock = errors.New("the backlog waits until its timestamps are accepted")

// acceptBacklogClock makes the target accept the timestamps of a backlog that it refuses as too far ahead. The target
// then stamps its clients' writes after those timestamps, so that its writes win at a failback.
func (f *failover) acceptBacklogClock(ctx context.Context, b *KafkaBacklog) error {
	k := &f.target.Link
	// Nothing is refused, or these timestamps are accepted already.
	if !refusesTimestamps(k) || !b.newest().Time().After(k.ClockAccepted) {
		return nil
	}
	if f.dryRun {
		return errAwaitsClock
	}
	err := f.target.acceptClock(ctx, b.newest().Time(), 0)
	if IsRefused(err) {
		return refusef("Kafka has writes of %s whose timestamps this cluster refuses: %w. --now fails over without them", f.source.Name, err)
	}
	return err
}

// refusesTimestamps reports whether a partition of the target refuses records because their timestamps are ahead of its
// clock.
func refusesTimestamps(k *admin.Link) bool {
	return slices.ContainsFunc(applierReports(k), func(r admin.LinkReport) bool { return applier.State(r.State) == applier.ClockSkew })
}

// ClockPlan is what AcceptClock would do.
type ClockPlan struct {
	// Seen is the newest timestamp in the link's topic, or at either end if both answer.
	Seen time.Time
	// Clusters are those that answer, this one first.
	Clusters []string

	sites []*Site
}

// PlanClock finds the newest timestamp of a link, and changes nothing. j.Kind is not used. Both ends
// need to accept it: the source for its consistent cuts, and for the rows that come back to it.
func (j *Job) PlanClock(ctx context.Context) (*ClockPlan, error) {
	here, there, err := j.Sites(ctx)
	if err == nil {
		return planClockOf(ctx, here, there)
	}
	if here == nil || here.Link.Inbound == nil { // only a target can read the topic instead
		return nil, err
	}
	f := &failover{Job: j} // the source may be lost, and its timestamps are in Kafka
	if err := f.reload(ctx); err != nil {
		return nil, err
	}
	heads, err := f.target.Heads(ctx, false)
	if err != nil {
		return nil, err
	}
	b, err := f.measure(ctx, heads, probeLimits)
	if err == nil && b.Unknown != "" {
		err = errors.New(b.Unknown)
	}
	if err != nil {
		return nil, refusef("the timestamps of cluster %s can be read neither there nor in Kafka: %w", f.source.Name, err)
	}
	return &ClockPlan{Seen: b.newest().Time(), Clusters: []string{f.target.Name}, sites: []*Site{f.target}}, nil
}

// planClockOf finds the newest timestamp of any partition at the sites.
func planClockOf(ctx context.Context, sites ...*Site) (*ClockPlan, error) {
	plan, seen := &ClockPlan{sites: sites}, hlc.Timestamp(0)
	for _, s := range sites {
		heads, err := s.Heads(ctx, false)
		if err != nil {
			return nil, fmt.Errorf("cluster %s: %w", s.Name, err)
		}
		for i := range heads {
			seen = max(seen, heads[i].HLC)
		}
		plan.Clusters = append(plan.Clusters, s.Name)
	}
	plan.Seen = seen.Time()
	return plan, nil
}

// AcceptClock has the clusters of the plan accept its timestamps, unless they are ahead by more than
// most; 0 = admin.DefaultMaxAhead.
func (p *ClockPlan) AcceptClock(ctx context.Context, most time.Duration) error {
	for _, s := range p.sites {
		if err := s.acceptClock(ctx, p.Seen, most); err != nil {
			return err
		}
	}
	return nil
}
