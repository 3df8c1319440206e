package cli_test

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestFeedResyncAsksOnlyAboutALoss(t *testing.T) {
	resync := func(fields string) string { return `POST feeds/f/resync {"by":"USER@HOST","why":""` + fields + "}" }
	for _, c := range []struct {
		version           metaapi.ClusterVersion
		loss, flags, want string
		code              int
		call              string
	}{
		{3, "", "", "are still published", 0, resync("")},
		{3, "", "--yes", "are still published", 0, resync("")}, // no later loss is accepted
		{3, "some are lost", "", "some are lost", 3, ""},
		{2, "some are lost", "", "some are lost, so consumers must discard", 3, ""},
		{3, "some are lost", "--dry-run", "some are lost", 0, ""},
		{3, "some are lost", "--yes", "some are lost", 0, resync(`,"accept_loss":7`)},
		{2, "", "", admin.ResyncDropsDeletes, 3, ""}, // an earlier release names no loss
		{2, "", "--yes", admin.ResyncDropsDeletes, 0, resync("")},
		{3, "", "--sole-publisher", "DELETES for that cluster's rows", 3, ""},
		{3, "", "--sole-publisher --yes", "DELETES for that cluster's rows", 0, resync(`,"sole_publisher":true`)},
		{2, "", "--sole-publisher --yes", "upgrade finalize first", 3, ""},
	} {
		f := clitest.NewFake()
		f.ClusterInfo.ClusterVersion = c.version
		f.FeedList = []admin.Feed{{FeedPart: admin.FeedPart{Name: "f"}, Out: admin.LinkSide{Generation: 7}, ResyncLoss: c.loss, UnnamedGeneration: 7}}
		got := clitest.Run(t, f, "", "link resync f "+c.flags)
		if got.Code != c.code || !strings.Contains(got.Stdout+got.Stderr, c.want) || strings.Join(f.Calls, ";") != c.call {
			t.Errorf("%+v: %+v, calls %q", c, got, f.Calls)
		}
	}
}

func TestThrottledFeedIsHealthy(t *testing.T) {
	f := clitest.NewFake()
	f.FeedList = []admin.Feed{{FeedPart: admin.FeedPart{Name: "f"}, Out: admin.LinkSide{
		State: admin.LinkRunning, States: map[string]int{admin.LinkRunning: 2}, Partitions: 2, Throttled: 2, LagMS: 60_000,
		Worst: &admin.LinkReport{State: admin.LinkRunning, Throttled: true, LagMS: 60_000},
	}}}
	got := clitest.Run(t, f, "", "link status f")
	if got.Code != 0 || !strings.Contains(got.Stdout, "throttled by a Kafka quota in 2 of 2") || strings.Contains(got.Stdout, ": partition 0") {
		t.Errorf("%+v", got)
	}
}

func TestStoppedFeedIsResyncedAfterFinalize(t *testing.T) {
	for loss, early := range map[string]bool{"": true, admin.ResyncDropsDeletes: true, "some are lost": false} {
		f := clitest.NewFake()
		f.FeedList = []admin.Feed{{FeedPart: admin.FeedPart{Name: "f"}, ResyncLoss: loss, UnnamedGeneration: 7, Out: admin.LinkSide{
			State: metaapi.FeedStopped, States: map[string]int{metaapi.FeedStopped: 2}, Partitions: 2, Worst: &admin.LinkReport{},
		}}}
		for _, command := range []string{"link status f", "link why f"} {
			if got := clitest.Run(t, f, "", command).Stdout; strings.Contains(got, "finalize") != early || !strings.Contains(got, "--sole-publisher") {
				t.Errorf("%s with the loss %q:\n%s", command, loss, got)
			}
		}
	}
}
