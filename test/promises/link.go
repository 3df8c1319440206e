package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// watchLink holds the link's status to its promise: while it is green, the target becomes the source.
func (w *world) watchLink() *watch {
	h := w.live[linked]
	look := func(p *admin.Protection) verdict {
		if v := flowVerdict(p, linkName); v != (verdict{}) {
			return v
		}
		read := time.Now()
		if err := h.Check(w.scan(w.west, linked), w.claim(never, read)); err != nil {
			return verdict{lagging: err}
		}
		for _, err := range []error{w.try(w.east, nil, "link", "status", linkName), w.try(w.west, nil, "link", "status", linkName)} {
			if err != nil {
				return verdict{red: err.Error(), fix: err.Error()}
			}
		}
		return verdict{}
	}
	return &watch{promise: promiseLink, name: "the link", look: look}
}

// awaitPublished waits until Kafka has all that east has acknowledged.
func (w *world) awaitPublished() {
	applied := w.appliedIndexes()
	w.eventually(func(ctx context.Context) error {
		k, err := control(w.east).Link(ctx, linkName)
		if err != nil {
			return err
		}
		for p, index := range applied {
			if !slices.ContainsFunc(k.Out.Reports, func(r admin.LinkReport) bool { return int(r.Partition) == p && r.Index >= index }) {
				return fmt.Errorf("partition %d has not published entry %d, and the link is %s", p, index, k.Out.State)
			}
		}
		return nil
	})
}

// appliedIndexes returns where the logs of the linked table end at east.
func (w *world) appliedIndexes() (indexes []uint64) {
	nodes, err := direct.Open(w.ctx, direct.Options{Metas: []string{w.east.Nodes[0].Meta}})
	must(err)
	defer nodes.Close()
	t, err := nodes.Table(w.ctx, linked)
	must(err)
	heads, err := nodes.Heads(w.ctx, t, false)
	must(err)
	for _, h := range heads {
		indexes = append(indexes, h.Applied)
	}
	return indexes
}

// failOver loses east for good, with a backlog in Kafka and perhaps with writes that it never
// published. West must then have what the dry run has stated.
func (w *world) failOver() {
	h, now := w.live[linked], w.chance(0.25)
	w.west.Kill()
	if w.chance(0.4) {
		w.withClockAhead(time.Hour, func() { w.write(linked) })
	}
	w.write(linked)
	w.awaitPublished()
	inKafka := h.fork()
	if w.chance(0.5) {
		w.withoutKafka(func() { w.write(linked); w.east.Kill() })
	}
	w.east.Kill()
	if w.chance(0.4) {
		w.throttle()
	}
	w.start(w.west)

	args := []string{"link", "failover", linkName}
	if now {
		args = append(args, "--now")
	}
	var plan handover.FailoverReport
	w.eventually(func(context.Context) error {
		err := w.try(w.west, &plan, append(args, "--dry-run")...)
		if err == nil && (plan.Kafka == nil || plan.Kafka.Unknown != "") {
			err = fmt.Errorf("the dry run does not know what Kafka has: %+v", plan.Kafka)
		}
		return err
	})
	w.say("the dry run states: complete up to %s, and Kafka has %+v", stamp(plan.Oldest), *plan.Kafka)
	if err := w.try(w.west, nil, append(args, "--yes")...); err != nil {
		fail(promiseFailover, "Kafka is up and has no gap, but the failover is refused: %v", err)
	}
	read := time.Now()
	got := w.scan(w.west, linked)
	if err := h.Check(got, w.claim(plan.Oldest, read)); err != nil {
		fail(promiseFailover, "the dry run stated that west is complete up to %s, but %v", stamp(plan.Oldest), err)
	}
	if lost := inKafka.Wrong(got, w.claim(never, read)); !now && len(lost) > 0 || int64(len(lost)) > plan.Kafka.Rows {
		fail(promiseFailover, "the dry run counted %d rows in Kafka, and with --now=%t the failover lost %d: %v",
			plan.Kafka.Rows, now, len(lost), inKafka.Check(got, w.claim(never, read)))
	}
	w.counts.Failovers++
}
