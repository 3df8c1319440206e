package link

import (
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/duplication/verify"
)

func TestLinkVerifyNamesWhatDiffers(t *testing.T) {
	view := verifyView{
		{Link: "a", Report: verify.Report{Rows: 5, Elapsed: time.Second}},
		{Link: "b", Report: verify.Report{Rows: 5, Different: 2, Repaired: 1, Differences: []verify.Difference{
			{Key: keys.Encode([]byte("user"), []byte{1}), Why: "damaged", Repaired: true}, {Key: []byte{9}, Why: "lost"},
		}}},
		{Link: "c", Report: verify.Report{Undecided: 1, Open: []verify.Difference{{Key: keys.Encode([]byte("late"), nil), Why: "on its way"}}}},
		{Link: "d", Report: verify.Report{Truncated: true}},
		{Link: "e", Way: "from paris to rome", Behind: 90 * time.Second},
	}
	var lines []string
	for _, row := range view.Table().Rows {
		lines = append(lines, strings.Join(row, "|"))
	}
	got := strings.Join(lines, "\n")
	want := `a|equal
|5 rows in 1s; 0 rechecked
b|DIFFERENT: 1 key, 1 repaired
|5 rows in 0s; 0 rechecked
  "user" "\x01"|damaged (repaired)
  09|lost
c|UNDECIDED: 1 key did not arrive within --patience
|0 rows in 0s; 0 rechecked
|--repair skips undecided keys. After a failover they wait for pegasus site failback --link c; if their writer's link was removed, run pegasus link resync c where they are missing
  "late" ""|undecided: on its way
d|DIFFERENT: at least 0 keys; too many to check them all
|0 rows in 0s; 0 rechecked
e|from paris to rome equal, BUT BEHIND: writes of the last 1m have not arrived and were not compared: see pegasus link status
|0 rows in 0s; 0 rechecked`
	if got != want {
		t.Errorf("%s\nwant\n%s", got, want)
	}
}

func TestLinkVerifySeesThatALinkIsBehind(t *testing.T) {
	began := time.UnixMicro(1_000_000_000)
	asOf := func(ago time.Duration) *verify.Report {
		return &verify.Report{AsOf: hlc.Timestamp(began.Add(-ago).UnixMicro())}
	}
	ahead := asOf(-time.Hour)
	if ahead.Stalled = true; behind(began, ahead) == 0 {
		t.Error("a clock that is ahead hides a stalled link")
	}
	if d := behind(began, asOf(time.Minute)); d != time.Minute {
		t.Errorf("a minute behind: %s", d)
	}
	for _, r := range []*verify.Report{asOf(behindLimit), asOf(-time.Second), {}} {
		if d := behind(began, r); d != 0 {
			t.Errorf("%+v: %s behind", r, d)
		}
	}
}

// Only the standby has a row. In any order it reaches the writer and its copy, and all reports say so.
func TestRepairsReachEveryCluster(t *testing.T) {
	writer, standby, copied := clusterTable{"a", "t"}, clusterTable{"b", "t"}, clusterTable{"c", "t"}
	list := []comparison{{from: writer, to: copied}, {from: writer, to: standby}, {from: standby, to: writer}}
	for range list {
		list = append(list[1:], list[0])
		has := map[clusterTable]bool{standby: true}
		view, err := compareAll(list, func(c *comparison) (v verified, _ error) {
			if has[c.from] != has[c.to] {
				v.Report.Different = 1
			}
			if has[c.from] && !has[c.to] {
				has[c.to], v.Report.Repaired = true, 1
			}
			return v, nil
		})
		repaired, equal := 0, true
		for _, v := range view {
			repaired, equal = repaired+v.Report.Repaired, equal && v.Report.Equal()
		}
		if err != nil || repaired != 2 || !equal {
			t.Errorf("%+v, %v", view, err)
		}
	}
}
