package writelease

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

const lease = 10 * time.Second

// trio is a writer, its standby and a witness, with one clock. linksim has the faults between them.
type trio struct {
	t               *testing.T
	now             time.Time
	ledger          *Ledger
	arbiter         *Arbiter
	diskErr         error
	writer, standby *cluster
}

type cluster struct {
	Site
	self admin.WitnessCluster
	link Link
}

func newTrio(t *testing.T) *trio {
	a, b := admin.WitnessCluster{Name: "a", ID: 1}, admin.WitnessCluster{Name: "b", ID: 2}
	link := func(peer admin.WitnessCluster) Link {
		return Link{Name: "l", Peer: peer, Length: lease, Longest: lease, Enrolment: 1, MaxLoss: 3 * lease, ActiveSource: peer == b}
	}
	x := &trio{t: t, now: time.Unix(1e9, 0), ledger: &Ledger{ID: "first"}, writer: &cluster{self: a, link: link(b)}, standby: &cluster{self: b, link: link(a)}}
	x.restart()
	x.run(5, x.writer, x.standby)
	return x
}

func (x *trio) restart() {
	var err error
	x.arbiter, err = NewArbiter(x.ledger, func(*Ledger) error { return x.diskErr }, x.now)
	testenv.Must(x.t, err)
}

func (x *trio) send(c *cluster, r admin.WitnessReport) (admin.WitnessAnswer, error) {
	a, err := x.arbiter.Answer(&admin.WitnessQuery{Witness: x.ledger.ID, From: c.self, Links: []admin.WitnessReport{r}}, x.now)
	if err == nil {
		c.FromWitness(c.link, &r, x.now, x.now, a.Links[0])
	}
	return a, err
}

// run lets seconds pass in which the clusters reach only the witness.
func (x *trio) run(seconds int, clusters ...*cluster) {
	for range seconds {
		x.now = x.now.Add(Every)
		for _, c := range clusters {
			_, err := x.send(c, c.Report(c.link, "", x.now))
			testenv.Must(x.t, err)
		}
	}
}

func (x *trio) claim(recovery time.Time) (admin.WitnessAnswer, error) {
	c := x.standby
	claim := c.Claim(c.link, recovery, x.now)
	r := c.Report(c.link, "", x.now)
	r.Claim = claim
	return x.send(c, r)
}

func (x *trio) wantWriter(want bool) {
	x.t.Helper()
	if x.run(int(lease/Every)+1, x.writer); x.writer.LeaseEnd().After(x.now) != want {
		x.t.Fatalf("the writer holds a lease: %t", !want)
	}
}

func TestWitnessAgreesOnlyToAKnownSmallLoss(t *testing.T) {
	for want, c := range map[string]struct {
		silent  int
		lag     time.Duration
		restart bool
	}{
		"": {10, time.Second, false}, "heard from cluster a": {1, time.Second, false},
		"max_loss is 30s": {10, 21 * time.Second, false}, "unknown": {10, time.Second, true},
	} {
		x := newTrio(t)
		recovery := x.now.Add(-c.lag)
		if c.restart {
			x.restart()
		}
		x.run(c.silent, x.standby)
		if a, err := x.claim(recovery); err != nil || (a.Refused == "") != (want == "") || !strings.Contains(a.Refused, want) {
			t.Errorf("want %q: %+v, %v", want, a, err)
		}
		x.wantWriter(want != "")
	}
}

func TestPromiseIsStoredBeforeItIsGiven(t *testing.T) {
	x := newTrio(t)
	recovery := x.now
	x.run(10, x.standby)
	x.diskErr = errors.New("no space")
	if _, err := x.claim(recovery); !errors.Is(err, x.diskErr) {
		t.Fatal(err)
	}
	if _, err := x.send(x.standby, x.standby.Report(x.standby.link, "", x.now)); !errors.Is(err, x.diskErr) {
		t.Errorf("the next answer: %v", err)
	}
}

func TestFenceOutlivesLateReportsAndTheWitnessesDisk(t *testing.T) {
	x := newTrio(t)
	b := x.standby
	late := b.Report(b.link, "", x.now)
	b.link.Fencing, b.link.Failover = true, 7
	if _, confirmed := b.PeerLeaseLeft(b.link, x.now.Add(time.Hour)); confirmed {
		t.Fatal("the standby opens without the witness") // W1
	}
	x.run(1, b)
	if left := b.ConfirmIn(b.link, x.now); x.now.Add(left).Before(x.writer.LeaseEnd()) {
		t.Fatalf("the standby opens in %s", left)
	}
	_, err := x.send(b, late)
	testenv.Must(t, err)
	x.wantWriter(false) // W3
	x.restart()
	x.wantWriter(false)
	x.ledger, x.writer.link.Enrolment, b.link.Enrolment = &Ledger{ID: "second"}, 2, 2
	x.restart()
	x.wantWriter(false) // W2
	x.run(5, x.writer, b)
	x.wantWriter(false)
	b.link.Fencing = false // a failback, and a switchover
	x.writer.TookOver()
	x.run(2, b)
	x.wantWriter(true)
}

func TestLinkWithoutAVerdictDropsNoOther(t *testing.T) {
	silent := func(ms int64) *Site {
		s := new(Site)
		s.FromWitness(Link{}, new(admin.WitnessReport), time.Now(), time.Now(), admin.WitnessVerdict{PeerSilentMS: ms})
		return s
	}
	unasked, kept, gone := new(Site), silent(9000), silent(60_000)
	if dropped := DroppedByPeer([]*Site{unasked, kept, gone}); dropped[unasked] || dropped[kept] || !dropped[gone] {
		t.Errorf("without a verdict: %t, kept: %t, gone: %t", dropped[unasked], dropped[kept], dropped[gone])
	}
}
