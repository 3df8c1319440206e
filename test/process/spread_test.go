package process

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// The member in oslo has no data role, so only its roll calls tell its site.
func TestStatusesOverThreeSites(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := newCluster(t, "spread", "repair_delay: 6s")
	for i, site := range []string{"paris", "rome", "oslo", "Paris", "oslo"} {
		n, err := c.Add()
		testenv.Must(t, err)
		n.Label, n.MetaOnly = fmt.Sprintf("site=%s, rack=r%d", site, i), i == 2
	}
	testenv.Must(t, c.Launch(len(c.Nodes)))
	o := storageOperator{t, c.Metas()}
	wantMetric := func(value int) {
		testenv.Eventually(t, "the metric", func(ctx context.Context) error {
			want := fmt.Sprint(`pegasus_survives_loss{of="site",table="t"} `, value)
			for _, meta := range c.Metas() {
				if _, body, _ := harness.Request(ctx, http.MethodGet, "http://"+meta+"/metrics", nil); strings.Contains(string(body), want) {
					return nil
				}
			}
			return fmt.Errorf("no member has %s", want)
		})
	}
	o.await(exitOK, "4 of 4 alive", "cluster health")
	o.await(exitOK, "", "table create t --partitions 2 --if-not-exists --env home_sites=rome")
	o.await(exitOK, "table t: yes", "cluster health")
	o.await(exitUnhealthy, "t: survives a site: yes\nt: survives a rack: yes\nt: it has no backup", "cluster protection")
	o.await(exitUnhealthy, "any one site can be lost", "status")
	wantMetric(1)
	var doctor strings.Builder
	if run(t.Context(), []string{"doctor", "--config", c.Nodes[0].Config}, &doctor, &doctor); !strings.Contains(doctor.String(), "no site has half") {
		t.Error(doctor.String())
	}
	o.must(exitPrecondition, "sites are [oslo, paris, rome]", "table env set t home_sites=roma")
	o.must(exitPrecondition, "no node is at site", "node safe-to-stop --site roma")
	o.must(exitOK, "", "node safe-to-stop --site oslo --wait 2m")
	o.must(exitPrecondition, "Add a node at site oslo", "node drain 5 --wait")

	c.Nodes[4].Kill()
	o.must(exitUnhealthy, "table t: no", "cluster health")
	o.must(exitUnhealthy, "not safe", "node safe-to-stop --site paris")
	o.await(exitUnhealthy, "allow_site_majority=true", "cluster health")
	o.await(exitUnhealthy, "may stop table t, but loses no write", "status")
	o.must(exitPrecondition, "last one of site oslo", "node remove 5 --yes")
	wantMetric(0)

	o.must(exitOK, "", "table env set t allow_site_majority=true")
	o.await(exitUnhealthy, "site paris has 2 of the 3 voters", "cluster health")
	o.await(exitUnhealthy, "unknown", "cluster protection")
	o.must(exitOK, "", "table env unset t allow_site_majority")
	startWith := func(label string) {
		c.Nodes[4].Label = label
		testenv.Must(t, c.Configure(c.Nodes[4]))
		testenv.Must(t, c.Nodes[4].Start())
	}
	startWith("") // the replicas return, because placement keeps the site
	o.await(exitUnhealthy, "table t: unknown: node 5", "cluster health")
	o.await(exitUnhealthy, "node 5 no longer reports site oslo", "status")
	wantMetric(0)
	c.Nodes[4].Kill()
	startWith("site=oslo")
	o.await(exitOK, "table t: yes", "cluster health")
	wantMetric(1)

	o.await(exitOK, "", "cluster member remove 3 --yes")
	c.Nodes[2].Kill()
	c.Nodes[2].Label = "site=rome"
	testenv.Must(t, c.Configure(c.Nodes[2]))
	testenv.Must(t, c.Nodes[2].Start())
	o.await(exitPrecondition, "majority of the control plane", "cluster member add 3")
	o.must(exitOK, "", "table drop t --yes")
	o.must(exitPrecondition, "table recall 1 --as dropped_1", "node drain 5 --wait")
	o.must(exitOK, "", "table recall 1 --as dropped_1")
	o.must(exitOK, "", "table env set dropped_1 allow_site_majority=true")
	o.must(exitOK, "", "table drop dropped_1 --yes")
	o.must(exitOK, "", "node drain 5 --wait")
	o.await(exitOK, "", "cluster member add 3")
}
