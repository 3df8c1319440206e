package health

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// faulty is a surveyed cluster whose control plane has heard of faults.
type faulty struct {
	surveyed
	nodes []admin.Node
	metas []admin.Meta
}

func newFaulty() *faulty {
	c := &faulty{surveyed: newSurveyed()}
	info, _ := c.surveyed.Info(context.Background())
	c.nodes, _ = c.surveyed.Nodes(context.Background())
	c.metas = info.Metas
	return c
}

func (c *faulty) Nodes(context.Context) ([]admin.Node, error) { return slices.Clone(c.nodes), nil }
func (c *faulty) Info(context.Context) (admin.Info, error) {
	return admin.Info{Metas: slices.Clone(c.metas)}, nil
}

func (c *faulty) survey(t *testing.T) *Survey {
	t.Helper()
	s, err := TakeSurvey(t.Context(), c)
	testenv.Must(t, err)
	return s
}

// Node 1 leads, so the faults of the others leave every replica caught up.
func TestEveryVerdictCountsDisksAndCuts(t *testing.T) {
	for name, test := range map[string]struct {
		fault func(*faulty)
		why   string
	}{
		"full disk":         {func(c *faulty) { c.nodes[1].Impaired = admin.DiskFull }, "node 2: " + admin.DiskFull},
		"disk of a member":  {func(c *faulty) { c.metas[1].Impaired = "slow" }, "node 2: slow"},
		"cut, by heartbeat": {func(c *faulty) { c.nodes[1].Cut = []uint32{3} }, "cannot reach"},
		"cut, by roll call": {func(c *faulty) { c.metas[2].Cut = []uint32{2} }, "cannot reach"},
		"cut, by probe":     {func(c *faulty) { c.statuses["3"].Unreached = []uint32{2} }, "cannot reach"},
		"cut, from one end": {func(c *faulty) { c.nodes[2].Cut = []uint32{2}; delete(c.statuses, "2") }, "cannot reach"},
	} {
		for _, labelled := range []bool{false, true} {
			c := newFaulty()
			for i := range c.nodes {
				if labelled {
					c.nodes[i].Labels = map[string]string{spread.SiteLabel: fmt.Sprint("s", i+1)}
				}
			}
			test.fault(c)
			s := c.survey(t)
			if v := s.SafeToStop([]uint32{1}); v.Safe || !strings.Contains(v.Problems[0], test.why) {
				t.Errorf("%s: %+v", name, v)
			}
			if !s.SafeToStop([]uint32{2}).Safe || !s.MajorityNeeds(1) || s.MajorityNeeds(2) || s.NodeLosses()[0].Safe {
				t.Errorf("%s: node 2 can be spared and node 1 cannot, but the losses are %+v", name, s.NodeLosses())
			}
			h := s.Health()
			if h.Healthy || labelled && (h.Survival[0].Site.Survives != spread.No || !strings.Contains(h.Survival[0].Site.Why, test.why)) {
				t.Errorf("%s: %+v", name, h)
			}
		}
	}
}

func TestThePodHookReleasesFullNodesOneByOne(t *testing.T) {
	c := newFaulty()
	for i := range c.nodes {
		c.nodes[i].Impaired = admin.DiskFull
	}
	if c.survey(t).MajorityNeeds(2) {
		t.Error("no node can be restarted with a larger disk")
	}
	if delete(c.statuses, "3"); !c.survey(t).MajorityNeeds(2) {
		t.Error("reads need node 2")
	}
}

func TestACutIsTheOnlyProblem(t *testing.T) {
	for name, fault := range map[string]func(*faulty){
		"from the third node":       func(*faulty) {},
		"from one end":              func(c *faulty) { delete(c.statuses, "3") },
		"unheard by control plane":  func(c *faulty) { c.nodes[2].State, c.metas[2].Alive = "dead", false },
		"with a node that has left": func(c *faulty) { c.statuses["2"].Unreached = []uint32{3, 9} },
	} {
		c := newFaulty()
		c.nodes[1].Cut = []uint32{3}
		fault(c)
		h := c.survey(t).Health()
		if len(h.Problems) != 1 || !strings.Contains(h.Problems[0], "node 2 and node 3 cannot reach each other") || h.DeadNodes+h.DeadMetas > 0 {
			t.Errorf("%s: %+v", name, h)
		}
	}
}

func TestACutIsTheCauseOfLaggingReplicas(t *testing.T) {
	c := newFaulty()
	c.nodes[0].Cut = []uint32{3}
	for i := range 2 {
		c.statuses["1"].Groups[i].Lagging, c.statuses["3"].Groups[i].HasLeader = []uint32{3}, false
	}
	h := c.survey(t).Health()
	if causes := admin.Causes(h.Findings); causes[0].Code != codeNetworkCut || len(causes[0].Consequences) != 2 || FaultyNode(h.Findings) != causes[0].Subject {
		t.Errorf("%+v", causes)
	}
}

func TestADeadNodeIsNoCut(t *testing.T) {
	c := newFaulty()
	delete(c.statuses, "3")
	c.statuses["2"].Unreached = []uint32{3}
	if h := c.survey(t).Health(); h.DeadNodes != 1 || strings.Contains(fmt.Sprint(h.Problems), "each other") {
		t.Errorf("%+v", h)
	}
}

func TestCutsAreGroupedByTheirEnds(t *testing.T) {
	s := &Survey{cuts: map[uint32][]uint32{1: {2, 5}, 4: {2, 5}, 2: {1, 4}, 5: {1, 4, 6}, 6: {5}}}
	if got := fmt.Sprint(s.groupCuts()); got != "[{[1 4] [2 5]} {[5] [6]}]" {
		t.Error(got)
	}
}

func TestAFullDiskThatTheMajorityNeedsIsAnOutage(t *testing.T) {
	for name, test := range map[string]struct {
		fault  func(*faulty)
		outage bool
	}{
		"the others work":    {func(*faulty) {}, false},
		"another catches up": {func(c *faulty) { c.statuses["1"].Groups[1].Lagging = []uint32{3} }, false},
		"another is dead":    {func(c *faulty) { delete(c.statuses, "3") }, true},
		"another is full":    {func(c *faulty) { c.nodes[2].Impaired = admin.DiskFull }, true},
	} {
		c := newFaulty()
		c.nodes[1].Impaired = admin.DiskFull
		test.fault(c)
		s := c.survey(t)
		if h := s.Health(); strings.Contains(h.Serving, "table t refuses writes") != test.outage {
			t.Errorf("%s: %s", name, h.Serving)
		}
		if list := s.Stoppages(); test.outage != (len(list) == 2) || test.outage && (list[0].Fix != freeSpace || list[1].Code != codeNoControlPlane) {
			t.Errorf("%s: %+v", name, list)
		}
	}
}

func TestAMemberThatClientsCannotReachIsNoSpare(t *testing.T) {
	c := newFaulty()
	for i := range c.metas {
		c.metas[i].Client = fmt.Sprint("meta", i+1)
		c.statuses[c.metas[i].Client] = c.statuses[c.nodes[i].Addr]
	}
	if h := c.survey(t).Health(); !h.Healthy {
		t.Errorf("%+v", h)
	}
	delete(c.statuses, "meta3")
	s := c.survey(t)
	if h := s.Health(); len(h.Problems) != 1 || !strings.Contains(h.Problems[0], "listen.meta") || h.DeadNodes > 0 || len(s.Stoppages()) > 0 {
		t.Errorf("%+v", h)
	}
	if v := s.SafeToStop([]uint32{1}); v.Safe || !strings.Contains(v.Problems[0], metaClosed) || !s.SafeToStop([]uint32{3}).Safe {
		t.Errorf("%+v", v)
	}
}

func TestNodesThatAdmitMoreClientsAreNoSpare(t *testing.T) {
	for name, test := range map[string]struct {
		admit    func(*admin.NodeSettings)
		survives string
	}{
		"a CA": {func(n *admin.NodeSettings) { n.ClientCAs = []string{"old", "new"} }, spread.Unknown},
		"a CA in use": {func(n *admin.NodeSettings) {
			n.ClientCAs, n.Certificates = []string{"old", "new"}, map[string][]string{"billing": {"new"}}
		}, spread.No},
		"plaintext": {func(n *admin.NodeSettings) { n.Values["tls.required"] = "false" }, spread.Unknown},
		"a network": {func(n *admin.NodeSettings) { n.Values["tls.plaintext_networks"] = "set" }, spread.Unknown},
		"Kerberos":  {func(n *admin.NodeSettings) { n.Values["security.kerberos_keytab_file"] = "set" }, spread.Unknown},
	} {
		c := newFaulty()
		for i, n := range c.nodes {
			c.nodes[i].Labels = map[string]string{spread.SiteLabel: n.Addr}
			c.statuses[n.Addr].Settings = &admin.NodeSettings{Node: n.ID, ClientCAs: []string{"old"}, Values: map[string]string{"tls.required": "true"}}
		}
		test.admit(c.statuses["1"].Settings)
		test.admit(c.statuses["2"].Settings)
		s := c.survey(t)
		if h := s.Health(); !h.Healthy || len(h.Warnings) != 1 || h.Survival[0].Site.Survives != test.survives || FaultyNode(h.Findings) == "" {
			t.Errorf("%s: %+v", name, h)
		}
		if s.SafeToStop([]uint32{1}).Safe || s.NodeLosses()[1].Safe || !s.SafeToStop([]uint32{3}).Safe {
			t.Errorf("%s: %+v", name, s.NodeLosses())
		}
	}
}

func TestAnExpiredCertificateIsTheCause(t *testing.T) {
	for code, looks := range map[string]func(*faulty){
		codeNodeUnreachable: func(*faulty) {},
		codeNodeDown:        func(c *faulty) { c.nodes[2].State, c.metas[2].Alive = "dead", false },
		codeNetworkCut:      func(c *faulty) { c.nodes[0].Cut = []uint32{3} },
	} {
		c := newFaulty()
		looks(c)
		s, err := TakeSurvey(t.Context(), expired{c})
		testenv.Must(t, err)
		if f := s.Health().Findings[0]; f.Code != code || !strings.HasPrefix(f.Fix, "renew") {
			t.Errorf("%s: %+v", code, f)
		}
	}
}

// expired has node 3 present an expired certificate.
type expired struct{ *faulty }

func (c expired) Probe(ctx context.Context, addr string) (admin.NodeStatus, error) {
	if addr == "3" {
		return admin.NodeStatus{}, x509.CertificateInvalidError{Reason: x509.Expired}
	}
	return c.faulty.Probe(ctx, addr)
}
