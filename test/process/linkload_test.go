package process

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// loadUsers loads a set into the site's table, and returns once it is there.
func (s *linkSite) loadUsers(url string) {
	s.t.Helper()
	control := &admin.HTTP{Members: s.metas, Timeout: patience}
	id := fmt.Sprint("load-", time.Now().UnixNano())
	testenv.Eventually(s.t, "start a load", func(ctx context.Context) error {
		_, err := control.CreateJob(ctx, id, intake.Kind, intake.Spec{From: url, Table: "users"})
		return err
	})
	testenv.Eventually(s.t, "the end of the load", func(ctx context.Context) error {
		j, err := control.Job(ctx, id)
		if err == nil && j.Phase != string(job.Done) {
			err = fmt.Errorf("%s: %s: %s", j.Phase, j.State, j.Why)
		}
		return err
	})
}

// A set that is loaded at one cluster gets to the other by itself, into another number of partitions, while clients write at both and a node of each is
// killed; also where the set is gone by the time that the other one hears of it.
func TestLinkFollowsALoadWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 3, 4, 8)
	a, b := sites[0], sites[1]
	file.add(linksfile.Link{Name: "both", Direction: "both"})
	a.does("apply", "-f", file.save(), "--all")
	a.runs("both")
	b.runs("both")
	const rows = 20_000
	a.set(0, 50, "a")
	b.set(50, 100, "b")
	a.killOne(0, func() { a.loadUsers(writeUsers(t, 4, rows)) })
	b.killOne(1, func() {
		a.set(100, 120, "meanwhile")
		b.set(120, 140, "meanwhile")
	})
	equal(t, rows+140, a, b)
	b.followed(1)

	b.must("pause", "both", "--why", "a test")
	url := writeUsers(t, 4, rows+100)
	a.loadUsers(url)
	if err := os.RemoveAll(strings.TrimPrefix(url, "file://")); err != nil {
		t.Fatal(err)
	}
	b.must("resume", "both")
	equal(t, rows+240, a, b)
	b.followed(2)
	a.runs("both")
	b.runs("both")
}

// followed waits until the site has taken in so many loads of others. That they came by their own way, and not with a seed, is what it is about.
func (s *linkSite) followed(loads int) {
	s.t.Helper()
	testenv.Eventually(s.t, "the jobs that follow loads", func(ctx context.Context) error {
		control := &admin.HTTP{Members: s.metas, Timeout: patience}
		jobs, err := control.Jobs(ctx)
		done := slices.DeleteFunc(slices.Clone(jobs), func(j admin.Job) bool { return j.Kind != intake.FollowKind || j.Phase != string(job.Done) })
		if err == nil && len(done) != loads {
			err = fmt.Errorf("%d of %d are done: %+v", len(done), loads, jobs)
		}
		return err
	})
}
