package main

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/protection/overview"
)

// status is the output of pegasus status.
type status struct {
	Serving string               `json:"serving"`
	Answers []admin.StatusAnswer `json:"answers"`
}

// says reports whether the answer about a topic would let an operator sleep.
func (s status) says(topic string) bool {
	return slices.ContainsFunc(s.Answers, func(a admin.StatusAnswer) bool {
		return a.Topic == topic && (a.Verdict == overview.OK || a.Verdict == overview.Warning)
	})
}

func (s status) finds(code string) bool {
	return slices.ContainsFunc(s.Answers, func(a admin.StatusAnswer) bool {
		return slices.ContainsFunc(a.Findings, func(f admin.Finding) bool { return f.Code == code })
	})
}

func (c *cluster) status() (s status, err error) {
	if err = c.Status(c.w.ctx, &s, "status"); err != nil {
		c.w.say("%v", err)
		return s, err
	}
	text := s.Serving
	for _, a := range s.Answers {
		text += fmt.Sprintf("\n  %s: %s: %s", a.Topic, a.Verdict, a.Summary)
		for _, f := range a.Findings {
			text += fmt.Sprintf("\n    %s %s [%s] %s => %s", f.Code, f.Subject, f.CausedBy, f.Statement(), f.Fix)
		}
	}
	c.w.say("status of %s: %s", c.Name, text)
	return s, nil
}

// noticed waits until a cluster's status is unhealthy if it has a fault.
func (c *cluster) noticed() (s status) {
	c.w.await(kindSilence, func() (err error) {
		if s, err = c.status(); err == nil && c.faulty() && s.says("now") {
			return fmt.Errorf("the status of %s names no fault", c.Name)
		}
		return err
	})
	return s
}

// predict causes the losses that the statuses say can be borne.
func (w *world) predict() {
	for _, c := range slices.Backward(w.clusters) { // the writer last, so that the standby's fault is known by then
		if !c.answers() {
			continue
		}
		s := c.noticed()
		if c != w.writer() {
			continue
		}
		if s.Serving == "all rows are served" {
			w.keepWriting("the status says that " + s.Serving)
		} else if s.finds(admin.CodeDiskFull) { // the applications cannot write even without a loss
			return
		}
		if w.paired() && s.says("standby") {
			w.loseWriter()
		} else if !w.paired() && s.says("site loss") {
			w.loseSite()
		}
	}
	w.loseNode(w.writer())
}

// loseNode loses a working node that the status or safe-to-stop can spare, if there is one.
func (w *world) loseNode(c *cluster) {
	if len(c.nodes) == 1 {
		return
	}
	anyNode := c.noticed().says("node loss")
	for _, i := range w.rng.Perm(len(c.nodes)) {
		n := c.nodes[i]
		if c.down(n) || n.full || !anyNode && c.try("node", "safe-to-stop", strconv.Itoa(n.ID), "--wait", "2s") != nil {
			continue
		}
		w.without([]int{n.machine}, func() { w.keepWriting(fmt.Sprintf("node %d of %s was said to be dispensable", n.ID, c.Name)) })
		return
	}
}

func (w *world) loseSite() {
	site := pick(w, sites)
	w.without(w.machinesAt(site), func() { w.keepWriting("the cluster was said to survive the loss of site " + site) })
}

// loseWriter follows the runbook for a lost site, and then for its return. The former standby stays the writer.
func (w *world) loseWriter() {
	var lost []int
	for _, n := range w.writer().nodes {
		lost = append(lost, n.machine)
	}
	slices.Reverse(w.clusters)
	w.without(lost, func() {
		claim := w.writer().Name + " was said to be able to take over"
		if err := w.writer().try("site", "failover", "--reason", "test", "--yes"); err != nil {
			w.must(kindPrediction, fmt.Errorf("%s: %w", claim, err))
		}
		w.keepWriting(claim)
	})
	w.writer().insist("site", "failback", "--yes")
}

// without darkens some machines for the time of a check.
func (w *world) without(lost []int, check func()) {
	w.say("LOSE machines %v", lost)
	before := maps.Clone(w.dark)
	for _, machine := range lost {
		w.dark[machine] = true
	}
	w.rewire()
	check()
	w.losses++
	w.dark = before
	w.rewire()
	for _, c := range w.clusters {
		if !c.faulty() { // the next fault must not meet a cluster that is still recovering
			c.w.await(kindRemedy, func() error { return c.try("cluster", "health") })
		}
	}
}
