package cli_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
)

const apply = "apply -f FILE --no-kafka-check --all"

// linkedWith is two clusters whose link has more keys, and that have rows.
func linkedWith(t *testing.T, keys string, withRows func(*clitest.Linked) []*clitest.Fake) *clitest.Linked {
	l := clitest.NewLinked(t, strings.Replace(clitest.LinksText, "kafka: k}", "kafka: k, "+keys+"}", 1))
	for _, f := range withRows(l) {
		f.Rows = []client.Row{{HashKey: []byte("a"), Value: []byte("b")}}
	}
	return l
}

func both(l *clitest.Linked) []*clitest.Fake { return []*clitest.Fake{l.Paris, l.Rome} }

// removeLinks removes the link at both clusters, which remember it.
func removeLinks(l *clitest.Linked) {
	for _, f := range both(l) {
		if k := f.LinkList[0]; k.Inbound != nil {
			f.RemovedList = []admin.RemovedLink{{Table: k.Table, TableID: f.TableList[0].ID, Remote: k.Remote, Config: k.Inbound.Config}}
		}
		f.LinkList = nil
	}
}

func TestReplaceCountsOnce(t *testing.T) {
	l := linkedWith(t, "on_existing: replace", both)
	l.Want("paris", apply, 0, "can DELETE rows")
	if got := l.Rome.DecidedFor["u"].Incarnation; !strings.HasPrefix(got, l.Paris.ClusterInfo.UUID+"/") {
		t.Errorf("decided for %q", got)
	}
	removeLinks(l)
	l.Want("paris", apply, 0, "was applied before")
	empty := linkedWith(t, "on_existing: replace", func(l *clitest.Linked) []*clitest.Fake { return []*clitest.Fake{l.Rome} })
	empty.Want("paris", apply, 0, "the source is empty")
	forgetful := linkedWith(t, "on_existing: replace", both)
	forgetful.Rome.RemovedList = make([]admin.RemovedLink, admin.MaxRemovedLinks)
	forgetful.Want("paris", apply, 0, "does not apply")
	for _, l := range []*clitest.Linked{l, empty, forgetful} {
		if got := l.Rome.DecidedFor["u"].Incarnation; got != admin.Unconfirmed {
			t.Errorf("decided for %q", got)
		}
	}
}

func TestRestoredCountsForOneRestore(t *testing.T) {
	l := linkedWith(t, "direction: both, on_existing: restored", both)
	first, second := time.Unix(1_700_000_000, 0), time.Unix(1_800_000_000, 0)
	l.Paris.TableList[0].Restored = &first
	l.Want("paris", apply, 0, "add")
	removeLinks(l)
	l.Want("paris", apply, 0, "add") // the same tables
	removeLinks(l)
	l.Paris.TableList[0].ID, l.Paris.TableList[0].Restored = 9, &second
	l.Want("paris", apply, 3, "is left from an earlier restore", "add --yes")
	if len(l.Paris.LinkList)+len(l.Rome.LinkList) > 0 {
		t.Fatal("applied without a confirmation")
	}
	l.Want("paris", apply+" --yes", 0, "add")
}

func TestRebuiltSiteDoesNotGetTheWritesBack(t *testing.T) {
	for _, strayRow := range []bool{false, true} {
		l := linkedWith(t, "direction: standby, on_existing: merge", both)
		l.Want("paris", apply, 0)
		removeLinks(l)
		failover := &admin.OpenFailover{Number: 7}
		if l.Rome.TableList[0].Linked, l.Rome.RemovedList[0].Failover = true, failover; strayRow {
			failover.PeerCreatedUnix, l.Paris.TableList[0].Created = 5, time.Unix(9, 0)
		} else {
			l.Paris.Rows = nil
		}
		if strayRow { // or all the writes of a new beginning
			l.Want("paris", apply, 3, "ROLLS BACK", "at rome first", "swap from and to", "reverse_topic")
			l.Want("paris", apply+" --yes", 0, "keeps the writes")
		} else {
			l.Want("paris", apply, 0, "keeps the writes")
		}
	}
}

func TestMergeAloneIsNoAdviceAfterAFailover(t *testing.T) {
	l := linkedWith(t, "direction: standby", both)
	rows := l.Rome.Rows
	l.Rome.Rows = nil
	l.Want("paris", apply, 0)
	removeLinks(l)
	l.Rome.Rows, l.Paris.TableList[0].Created = rows, time.Unix(9, 0)
	l.Want("paris", apply, 3, "merge to keep the newer version")
	l.Rome.TableList[0].Linked, l.Rome.RemovedList[0].Failover = true, &admin.OpenFailover{Number: 7, PeerCreatedUnix: 5}
	l.Want("paris", apply, 3, "ROLLS BACK the rows of paris", "at rome first")
}

func TestRelinkFindsTheLostClustersPart(t *testing.T) {
	for _, name := range []string{"u", "renamed"} {
		l := linkedWith(t, "direction: standby, on_existing: restored", both)
		l.Paris.TableList[0].Restored = new(time.Unix(1_700_000_000, 0))
		l.Want("paris", apply, 0)
		kept := l.Paris.LinkList
		removeLinks(l)
		l.Paris.LinkList, kept[0].Name, kept[0].Created = kept, name, time.Unix(5, 0)
		l.Rome.TableList[0].Linked, l.Rome.RemovedList[0].Failover = true, &admin.OpenFailover{Number: 7, PeerCreatedUnix: 5}
		l.Want("paris", apply+" --dry-run", 0, "keeps the writes")
		l.Rome.RemovedList[0].Failover.PeerCreatedUnix = 0 // release 0.3.0 does not say
		l.Want("paris", apply+" --dry-run", 0, "ROLLS BACK")
	}
}

// The fake has no table roles, like release 0.3.0.
func TestOlderStandbyRemovesAStrictLinkLast(t *testing.T) {
	l := linkedWith(t, "fence: strict, on_existing: merge", both)
	l.Want("paris", apply, 0)
	l.Want("rome", "rm u --yes", 3, "TWO WRITERS", "there first")
	l.Want("rome", "rm u --dry-run --risk-two-writers", 0)
	l.Paris.LinkList[0].Turn = admin.TurnLeaving // which may be undone
	l.Want("rome", "rm u --yes", 3, "TWO WRITERS")
	l.Paris.LinkList = nil
	l.Want("rome", "rm u --yes", 0)
}
