//suite:norace
package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

// Each fault is planted in a real pair, behind the operator's back.
func TestCatalogChecksFindPlantedFaults(t *testing.T) {
	testenv.Slow(t)
	ctx := t.Context()
	broker, err := embedded.Start(embedded.Options{})
	testenv.Must(t, err)
	defer broker.Close()
	s, err := twosites.Start(ctx, twosites.Options{Binary: rig.Binary(t), Dir: t.TempDir(), Broker: broker.Addresses[0], Nodes: 1, Tables: 1, Paired: true})
	defer func() { testenv.Must(t, s.Close()) }()
	testenv.Must(t, err)
	o := &operator{Sites: s}
	o.sdk, err = client.Open(ctx, s.As(twosites.Application, 0).SDK())
	testenv.Must(t, err)
	defer o.sdk.Close()
	testenv.Must(t, o.begin(ctx))
	plant := func(line string) { t.Helper(); testenv.Must(t, s.Run(ctx, 0, nil, strings.Fields(line)...)) }
	finds := func(err error, want string) {
		t.Helper()
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}

	o.round++
	finds(o.revoke(ctx, 0, o.nextToRevoke(), exitPending), "exit status 0")
	testenv.Must(t, o.watch(ctx)())
	plant("security grant user0 --role read --table *")
	finds(o.watch(ctx)(), "REVOKED ACCESS IS BACK")

	s.Connect(1, tcpproxy.PassNothing, tcpproxy.PassAll) // the standby gets nothing from here on
	testenv.Must(t, o.atLastMoment(ctx, 0))
	testenv.Must(t, s.Admit(ctx, 0, "newcomer", "read"))
	finds(o.checkAccess(ctx, []string{"user1"}, refused), "west serves user1")
	finds(o.checkAccess(ctx, []string{"newcomer"}, served), "west refuses newcomer")
	finds(o.checkCatalogs(ctx), "CATALOGS DIFFER")
	finds(o.checkInStep(ctx, 0), "do not converge")
	finds(o.checkSurvival(ctx, 1), "PROTECTED TABLE settled1")
	testenv.Must(t, o.checkSurvival(ctx, 0))
	testenv.Must(t, s.Run(ctx, 0, nil, "kv", "del", "settled1", settledKey, ""))
	finds(o.checkSurvival(ctx, 0), "PROTECTED TABLE settled1")
	plant("table drop settled1 --yes")
	finds(o.checkRecall(ctx, 1, "settled1"), "DROPPED TABLE") // it is not among the dropped ones
	finds(o.checkRecall(ctx, 0, "settled1"), "DROPPED TABLE") // it lacks its row
}
