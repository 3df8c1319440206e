package sdk

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/common/expfmt"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/wire"
)

// metrics returns an observer that records the latency of calls, and counts failed attempts.
func metrics(r prometheus.Registerer) client.Observer {
	calls := promauto.With(r).NewHistogramVec(prometheus.HistogramOpts{
		Name: "pegasus_client_call_seconds", Help: "Duration of calls, with their retries.",
		Buckets: prometheus.ExponentialBuckets(250e-6, 2, 16),
	}, []string{"op", "table", "result"})
	failures := promauto.With(r).NewCounterVec(prometheus.CounterOpts{
		Name: "pegasus_client_failed_attempts_total", Help: "Attempts that failed, whether or not a retry succeeded.",
	}, []string{"op", "code"})
	return client.Observer{
		Call: func(ctx context.Context, call client.Call) (context.Context, func(error)) {
			began := time.Now()
			return ctx, func(err error) {
				result := "ok"
				if isFailure(err) {
					result = "error"
				}
				calls.WithLabelValues(call.Op, call.Table, result).Observe(time.Since(began).Seconds())
			}
		},
		Attempt: func(_ context.Context, a client.Attempt) {
			if a.Code != "" {
				failures.WithLabelValues(a.Op, string(a.Code)).Inc()
			}
		},
	}
}

// isFailure leaves out the errors that are answers.
func isFailure(err error) bool {
	return err != nil && !errors.Is(err, client.ErrNotFound) && !errors.Is(err, client.ErrConditionFailed)
}

func Example_prometheus() {
	registry := prometheus.NewRegistry()
	useWith(metrics(registry))
	families, err := registry.Gather()
	must(err)
	for _, m := range families[0].GetMetric() {
		labels := m.GetLabel()
		fmt.Println(labels[0].GetValue(), labels[1].GetValue(), m.GetHistogram().GetSampleCount())
	}
	_, err = expfmt.MetricFamilyToText(os.Stdout, families[1])
	must(err)
	// Output:
	// get ok 1
	// incr error 1
	// list_nodes ok 1
	// open_table ok 1
	// set ok 1
	// # HELP pegasus_client_failed_attempts_total Attempts that failed, whether or not a retry succeeded.
	// # TYPE pegasus_client_failed_attempts_total counter
	// pegasus_client_failed_attempts_total{code="ERR_BUSY",op="set"} 1
}

// useWith makes some calls to a cluster whose first write finds it busy.
func useWith(observer client.Observer) {
	ctx := context.Background()
	cluster, err := clienttest.Start(clienttest.Options{})
	must(err)
	defer cluster.Close()
	must(cluster.CreateTable("users", 2))
	var refused atomic.Bool
	cluster.SetFault(func(r clienttest.Request) clienttest.Action {
		if r.Name == wire.RPCPut && !refused.Swap(true) {
			return clienttest.Answer(wire.ErrBusy)
		}
		return clienttest.Action{}
	})
	c, err := client.Open(ctx, client.Options{Metas: cluster.Metas(), Observer: observer, Timeout: time.Minute, AttemptTimeout: time.Minute})
	must(err)
	defer c.Close()
	users, err := c.Table(ctx, "users")
	must(err)
	must(users.Set(ctx, b("alice"), nil, b("text")))
	_, _ = users.Get(ctx, b("bob"), nil)       // not found
	_, _ = users.Incr(ctx, b("alice"), nil, 1) // no integer
	_, err = c.Nodes(ctx)
	must(err)
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
