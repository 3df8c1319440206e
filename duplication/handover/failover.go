package handover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// FailoverReport says which writes of the lost cluster survive a failover.
type FailoverReport struct {
	Link   string `json:"link"`
	Lost   string `json:"lost"` // the cluster
	DryRun bool   `json:"dry_run,omitempty"`
	// Writable is how long it took until clients could write.
	Writable time.Duration `json:"writable_after_ns,omitempty"`
	// Oldest is the recovery point: every partition has all writes up to this time of the source.
	Oldest     time.Time `json:"complete_up_to,omitzero"`
	Partitions []Origin  `json:"partitions"`
	// Point is the consistent point that the table is at, or is brought to; zero = there is none.
	Point time.Time `json:"consistent_point,omitzero"`
	// Torn is set if the link has mode: consistent and the table is at no consistent point.
	Torn bool `json:"torn,omitempty"`
	// Fence is the time left on the lost cluster's write lease, which a strict fence waits for.
	Fence time.Duration `json:"fence_ns,omitempty"`
	// Others says what happens at the other clusters that received rows of the lost one.
	Others []string `json:"others,omitempty"`
	// ToCome describes the backlog that is not applied; "" = none is known.
	ToCome string `json:"to_come,omitempty"`
	// KafkaUnreachable is set if the target cannot read Kafka, which may have later writes.
	KafkaUnreachable bool `json:"kafka_unreachable,omitempty"`
	// SourceAnswers is set by a dry run if the failover would be refused without Spec.Force.
	SourceAnswers bool `json:"source_answers,omitempty"`
}

type failover struct {
	*Job
	target *Site
	source admin.Remote
	lost   Table
}

func (f *failover) steps() ([]step, func(context.Context) error) {
	return []step{
		{name: "draining", what: "applying the backlog in Kafka (--now fails over without it)", do: f.check},
		{name: "fencing", what: "fencing off the source", do: f.fence, decided: true, retried: true},
		{name: "promoting", what: "opening the table for writes", do: f.promote, decided: true, retried: true},
		{name: "reconciling", what: "reconciling the surviving clusters", do: f.reconcile, decided: true},
	}, f.reload
}

// PlanFailover reports what a failover would lose, and changes nothing. With check it also waits
// for the backlog and refuses what the job would refuse.
func (j *Job) PlanFailover(ctx context.Context, check bool) (*FailoverReport, error) {
	plan := *j
	if !check {
		plan.Force, plan.Now = true, true
	}
	f := &failover{Job: &plan}
	if err := f.reload(ctx); err != nil {
		return nil, err
	}
	if err := f.check(ctx); err != nil {
		return nil, err
	}
	f.State.Failover.SourceAnswers = !check && !j.Force && j.Network.Answers(ctx, f.source)
	return f.State.Failover, nil
}

func (f *failover) reload(ctx context.Context) (err error) {
	if f.target, err = f.open(ctx, f.Here); err != nil {
		return err
	}
	if f.target.Link.Inbound == nil {
		return refusef("cluster %s is not a target of link %s: run the failover at the target (--meta)", f.Here.Name, f.Link)
	}
	in, err := links.ParseInboundConfig(f.target.Link.Inbound.Config)
	if err != nil {
		return err
	}
	f.lost = Table{Cluster: in.Source.ID, ID: in.SourceTableID, Partitions: in.SourcePartitions}
	if f.source, err = RemoteOf(ctx, f.target.control, f.target.Link.RemoteID); err != nil {
		return err
	}
	return f.target.reachNodes(ctx, f.Network)
}

// check applies the backlog and records the recovery point. Force holds for the first attempt only
// (handover.T4).
func (f *failover) check(ctx context.Context) error {
	began := f.now()
	if (!f.Force || f.resumed) && f.Network.Answers(ctx, f.source) {
		return refusef("cluster %s answers: use pegasus link switch %s, which loses no writes. Add --force if its clients cannot reach it or it has lost its rows",
			f.source.Name, f.Link)
	}
	held, err := f.drain(ctx, func(ctx context.Context) ([]Origin, error) {
		heads, err := f.target.Heads(ctx, false)
		if err != nil {
			return nil, err
		}
		return f.lost.Held(heads)
	})
	if err != nil {
		return err
	}
	r := &FailoverReport{Link: f.Link, Lost: f.source.Name, Partitions: held}
	if r.ToCome, err = f.backlog(ctx, began); err != nil {
		return err
	}
	if r.ToCome != "" && !f.Now {
		return refusef("%s. --now fails over without these writes", r.ToCome)
	}
	if in := f.target.Link.In; in != nil {
		r.KafkaUnreachable = in.States[string(applier.SourceUnreachable)] > 0
	}
	oldest := hlc.MaxTimestamp
	for _, o := range held {
		oldest = min(oldest, o.Closed)
	}
	r.Oldest = oldest.Time().UTC()
	if p := f.target.Link.Point; p != nil {
		r.Point = newest(p)
		r.Torn = r.Point.IsZero()
	}
	if role := f.target.Link.Role; role != nil {
		r.Fence = time.Duration(role.GrantedMS) * time.Millisecond
	}
	f.State.Failover = r
	return nil
}

// fence stops the link from applying anything more of the source.
func (f *failover) fence(ctx context.Context) error {
	if f.resumed && f.target.Link.GivenUp == "" { // the source may be back
		if err := f.check(ctx); err != nil {
			return err
		}
	}
	if err := f.target.control.GiveUp(ctx, f.Link, true, f.By, f.Why); IsRefused(err) {
		return &stopError{err, true}
	} else if err != nil {
		return err
	}
	err := f.target.reload(ctx)
	f.State.Fence = f.target.Link.GivenUps
	return err
}

// Intervals between polls of a failover: of the control plane, and of nodes while clients wait.
const (
	controlPoll = 200 * time.Millisecond
	nodePoll    = 10 * time.Millisecond
)

// await polls the link until pending returns "", and shows what it returns meanwhile.
func (f *failover) await(ctx context.Context, every time.Duration, pending func(k *admin.Link) (string, error)) error {
	return f.until(ctx, every, func() (bool, error) {
		if err := f.target.reload(ctx); err != nil {
			return false, err
		}
		if k := &f.target.Link; k.GivenUp == "" || k.GivenUps != f.State.Fence {
			return false, stopf("a failback or another failover of link %s has replaced this one: see pegasus link status %s", f.Link, f.Link)
		}
		why, err := pending(&f.target.Link)
		if why != "" {
			f.Journal.Progress(0, 0, "", why)
		}
		return why == "", err
	})
}

// promote ends the source's streams in every partition, and opens the table for writes.
func (f *failover) promote(ctx context.Context) error {
	if f.resumed {
		if peer, err := f.open(ctx, f.source); err == nil && peer.Link.GivenUp != "" && peer.Link.GivenUps > f.State.Fence {
			return stopf("cluster %s has failed over from this cluster since, and keeps the writes: run pegasus link failback %s", peer.Name, f.Link)
		}
	}
	if err := f.await(ctx, controlPoll, pendingPoint); err != nil {
		return err
	}
	f.lost.Seed = f.target.Link.Seed
	if err := f.lost.end(ctx, f.target.nodes, f.target.Table.ID, f.target.Table.Partitions, f.Clock == nil); err != nil {
		return err
	}
	if err := f.await(ctx, controlPoll, func(*admin.Link) (string, error) { return f.cancelLoads(ctx) }); err != nil {
		return err
	}
	if err := f.await(ctx, controlPoll, pendingLease); err != nil {
		return err
	}
	if err := f.target.Turn(ctx, metaapi.TurnServing, metaapi.AnyTurn...); err != nil {
		return err
	}
	err := f.await(ctx, nodePoll, func(*admin.Link) (string, error) {
		heads, err := f.target.Heads(ctx, true)
		if i := slices.IndexFunc(heads, func(h export.Header) bool { return h.ReadOnly != "" }); i >= 0 {
			return fmt.Sprintf("waiting for partition %d to accept writes: %s", i, heads[i].ReadOnly), err
		}
		return "", err
	})
	if err == nil {
		f.State.Failover.Writable = f.since(f.State.Began)
	}
	return err
}

func pendingPoint(k *admin.Link) (string, error) {
	if k.Point == nil || !k.Point.Ending {
		return "", nil
	}
	return fmt.Sprintf("waiting for the table to reach its consistent point of %s: %s. If Kafka is lost too, apply the link here with mode: fresh; "+
		"the partitions are then not consistent with each other", k.Point.To.UTC().Format(time.RFC3339Nano), k.Point.Waits), nil
}

func pendingLease(k *admin.Link) (string, error) {
	if k.Role == nil || k.Role.GrantedMS == 0 {
		return "", nil
	}
	return "waiting for the write lease of cluster " + k.Remote + " to expire (fence: strict)", nil
}

// cancelLoads cancels the bulk loads of the source, which would change rows when it returns. It
// names one that has not ended yet.
func (f *failover) cancelLoads(ctx context.Context) (pending string, err error) {
	loads, err := f.loads(ctx)
	for _, j := range loads {
		pending = "waiting for bulk load " + j.ID + " to end"
		if j.Phase == "running" {
			if refused := f.target.control.CancelJob(ctx, j.ID, "failover from cluster "+f.source.Name); !IsRefused(refused) {
				err = errors.Join(err, refused)
			}
		}
	}
	return pending, err
}

// reconcile resyncs the surviving clusters with each other, because none forwards the rows that it
// got from the lost one. Each looks after it has ended that cluster's streams, so the last to look
// sees that the others have too.
func (f *failover) reconcile(ctx context.Context) error {
	others, err := f.target.otherSources(ctx, f.source.ID)
	for i := 0; i < len(others) && err == nil; i++ {
		if err = f.reconcileWith(ctx, &others[i]); err != nil {
			err = fmt.Errorf("cluster %s: %w", others[i].Remote, err)
		}
	}
	if err != nil {
		return fmt.Errorf("the table accepts writes, but the other clusters that received rows of %s are not reconciled: %w. Repeat the command", f.source.Name, err)
	}
	return nil
}

func (f *failover) reconcileWith(ctx context.Context, k *admin.Link) error {
	far, err := RemoteOf(ctx, f.target.control, k.RemoteID)
	if err != nil {
		return err
	}
	control := f.Network.Control(far)
	there, err := control.Link(ctx, k.Name)
	if err != nil {
		return err
	}
	list, err := control.Links(ctx)
	i := slices.IndexFunc(list, func(k admin.Link) bool {
		return k.TableID == there.TableID && k.RemoteID == f.source.ID && k.Inbound != nil
	})
	if i < 0 {
		return err
	}
	r := f.State.Failover
	if list[i].GivenUp == "" {
		r.Others = append(r.Others, fmt.Sprintf("Cluster %s still applies the writes of %s, and may have more of them: run pegasus link failover %s there to reconcile the two.",
			far.Name, r.Lost, list[i].Name))
		return nil
	}
	why := "failover from cluster " + r.Lost
	if err = f.target.control.SeedLink(ctx, k.Name, f.By, why); err == nil && there.Inbound != nil {
		err = control.SeedLink(ctx, k.Name, f.By, why)
	}
	if err == nil {
		r.Others = append(r.Others, fmt.Sprintf("Cluster %s has failed over from %s too: the two are being reconciled.", far.Name, r.Lost))
	}
	return err
}
