package linksim

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/sim"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

// lose takes the first cluster away, dead or only partitioned, and fails over at the others.
func (x *world) lose() {
	l := x.sites[0]
	missing := func(w *way) bool { return w.held() || w.from == l && x.unseeded(w) != "" } // a target that lacks rows cannot take over
	switch {
	case x.quiet:
		return
	case slices.ContainsFunc(x.ways, missing):
		x.After(200*time.Millisecond, x.lose)
		return
	}
	x.lost, x.res.Lost = l, true
	if x.Chance(0.5) {
		l.faults.Stop()
		for _, n := range l.All() {
			n.Crash()
		}
	}
	x.Trace.Printf("cluster %d is lost", l.id)
	if x.profile == standbys {
		x.promoteOne()
		return
	}
	left := len(x.sites) - 1
	for _, s := range x.sites[1:] {
		spec := handover.Spec{Link: linkName(s, l), Now: x.Chance(0.5)}
		x.later(x.Between(0, time.Second), func() {
			x.operate(s, handover.KindFailover, spec, func() {
				left--
				if left == 0 && x.Chance(0.7) {
					x.later(x.Between(0, 5*time.Second), x.comeBack)
				}
			})
		})
	}
}

// restart starts the lost cluster, which learns of the failover before it accepts any write.
func (x *world) restart() {
	l := x.lost
	x.Trace.Printf("cluster %d is back", l.id)
	x.returned, l.mayLose = true, true
	x.askPeers(l)
	for _, n := range l.All() {
		n.Start()
	}
}

// comeBack makes the lost cluster a writer again.
func (x *world) comeBack() {
	l := x.lost
	x.restart()
	to := handover.Both
	if x.direction == links.Standby {
		to = linkplane.Name(l.id)
	}
	x.onEachLink(handover.KindFailback, "", x.sites[1:], func() {
		x.onEachLink(handover.KindSwitchover, to, x.sites[1:], func() {
			x.Trace.Printf("cluster %d accepts writes again", l.id)
			x.lost = nil
			x.res.Back = true
			l.mayLose = false
		})
	})
}

// switchOver moves the writes of an active-active link to one of its clusters, and back to both.
func (x *world) switchOver() {
	a, b := x.sites[0], x.sites[1]
	spec := handover.Spec{Link: linkName(a, b), To: linkplane.Name(b.id), WithinMS: x.Between(time.Second, 30*time.Second).Milliseconds()}
	x.operate(x.sites[x.Rand.IntN(2)], handover.KindSwitchover, spec, func() {
		spec.To = handover.Both
		x.operate(a, handover.KindSwitchover, spec, func() { x.res.Switched = true })
	})
}

// onEachLink runs a job for the link between the lost cluster and each peer in turn, at either end.
func (x *world) onEachLink(kind, to string, peers []*site, done func()) {
	if len(peers) == 0 {
		done()
		return
	}
	at := []*site{x.lost, peers[0]}[x.Rand.IntN(2)]
	x.operate(at, kind, handover.Spec{Link: linkName(x.lost, peers[0]), To: to}, func() { x.onEachLink(kind, to, peers[1:], done) })
}

// operate runs a job of package handover until it succeeds, as an operator would repeat it.
func (x *world) operate(at *site, kind string, spec handover.Spec, done func()) {
	x.pending++
	(&runner{x: x, at: at, kind: kind, spec: spec, done: done}).start()
}

// runner is the control plane's leader that runs a job. It is killed at random, and the job resumes
// from what it had stored. It implements handover.Journal and handover.Clock.
type runner struct {
	x    *world
	at   *site
	kind string
	spec handover.Spec
	done func()
	// failed, unless nil, is called in place of repeating a job that has failed.
	failed func()

	stored []byte
	ends   []int           // of the lost cluster's topics when a failover began
	fenced []export.Header // of the target when it fenced that cluster off
	task   *sim.Task
}

var errKilled = errors.New("the job's process was killed")

func (r *runner) start() {
	x := r.x
	j := &handover.Job{Kind: r.kind, Spec: r.spec, Here: r.at.plane.Remote(), Network: network{x, r}, Journal: r, Clock: r}
	if r.stored != nil {
		if err := json.Unmarshal(r.stored, &j.State); err != nil {
			x.Fail(CheckStream, "read the state of a %s: %v", r.kind, err)
		}
	}
	if r.stored == nil && r.kind == handover.KindFailover {
		r.ends = nil
		for _, t := range x.lost.topics {
			r.ends = append(r.ends, len(t.records))
		}
	}
	var err error
	ended := false
	task := x.Go(func(step func()) { step() }, func(t *sim.Task) {
		r.task = t
		err = j.Run(context.Background())
	}, func() {
		ended = true
		if err != nil && r.failed != nil {
			x.Trace.Printf("cluster %d: %s: %v", r.at.id, r.kind, err)
			x.pending--
			r.failed()
			return
		} else if err != nil {
			r.Retrying(err)
			r.stored = nil
			// Only the lost cluster could resync a target that has a gap, so the operator accepts the loss.
			r.spec.Now = r.spec.Now || r.kind == handover.KindFailover && strings.Contains(err.Error(), "--now fails over")
			x.After(200*time.Millisecond, r.start)
			return
		}
		if report := j.State.Failover; report != nil && report.Kafka != nil {
			r.checkLoss(report)
		}
		x.pending--
		r.done()
	})
	x.jobs = append(x.jobs, task)
	if !x.quiet && x.Chance(0.5) {
		x.After(x.Between(0, 3*time.Second), func() {
			if !ended {
				x.res.Resumed++
				task.Kill()
				r.start()
			}
		})
	}
}

// checkLoss holds a failover to its report: the target has every row that the topics had when it
// began, but for those that the report counts (handover.T5).
func (r *runner) checkLoss(report *handover.FailoverReport) {
	x, lacking := r.x, int64(0)
	if !r.spec.Now && !report.Kafka.Empty() {
		x.Fail(CheckDrained, "cluster %d failed over without --now, and lost %s %s", r.at.id, report.Kafka, report.Kafka.Unknown)
	}
	if report.Kafka.Unknown != "" || report.Kafka.Uncounted > 0 {
		return
	}
	for p, end := range r.ends {
		t, seen := x.lost.topics[p], stream.Position{}
		for _, record := range t.records[min(t.first, end):end] {
			var entry mutation.Entry
			if record.Table != x.lost.table.ID || record.Kind != stream.KindEntry || record.Compare(seen) <= 0 || record.Entry(&entry) != nil {
				continue
			}
			seen = record.Position
			for _, batch := range entry.Batches {
				for _, m := range batch.Mutations {
					if held, known := r.held(record.Of(), m.Key); known && held.Compare(seen) < 0 {
						lacking++
					}
				}
			}
		}
	}
	if lacking > report.Kafka.Rows {
		x.Fail(CheckDrained, "cluster %d lacks %d rows of the topics, and its failover stated %s", r.at.id, lacking, report.Kafka)
	}
}

// held is the position in a source partition that the holder of a key had when the source was fenced off.
func (r *runner) held(source stream.PartitionOf, key []byte) (stream.Position, bool) {
	if len(r.fenced) == 0 {
		return stream.Position{}, false
	}
	hash := keys.RouteHash(key)
	holder := r.fenced[keys.PartitionOf(hash, int32(len(r.fenced)))]
	for _, in := range holder.Inbound {
		// A child that was synced by itself has its parent's writes, wherever the parent's position stands.
		if of := in.Source; of.Cluster == source.Cluster && of.Table == source.Table && of.Partition > source.Partition &&
			in.Partitions > 0 && keys.PartitionOf(hash, in.Partitions) == of.Partition && in.Closed != 0 {
			return stream.Position{}, false
		}
	}
	in := holder.Received(source)
	return in.Position, in.Source == source
}

// roundTrip lets a request take its time, and fails if the job was killed meanwhile.
func (r *runner) roundTrip(ctx context.Context) error {
	return r.Sleep(ctx, r.x.Between(0, 20*time.Millisecond))
}

func (r *runner) Enter(ctx context.Context, state string, _ time.Duration, why string, data any) (err error) {
	if err = r.roundTrip(ctx); err == nil {
		r.x.Trace.Printf("cluster %d: %s of link %s: %s: %s", r.at.id, r.kind, r.spec.Link, state, why)
		r.stored, err = json.Marshal(data)
	}
	return err
}

func (r *runner) Decide(ctx context.Context, state string, within time.Duration, why string, data any) error {
	if state == "promoting" && r.fenced == nil {
		r.fenced = r.x.heads(r.at)
	}
	return r.Enter(ctx, state, within, why, data)
}

func (r *runner) Progress(_, _ int64, _, why string) { r.x.missing = r.kind + ": " + why }

func (r *runner) Retrying(err error) {
	if err != nil {
		r.Progress(0, 0, "", err.Error())
	}
}

func (r *runner) Now() time.Time { return time.Unix(0, 0).Add(r.x.Now()) }

func (r *runner) WithTimeout(ctx context.Context, d time.Duration, cause error) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	r.x.After(d, func() { cancel(cause) })
	return ctx, func() { cancel(nil) }
}

func (r *runner) Sleep(ctx context.Context, d time.Duration) error {
	if !r.task.Sleep(d) {
		return errKilled
	}
	return context.Cause(ctx)
}
