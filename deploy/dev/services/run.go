package services

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// startLimit bounds a start within a test: a first one also fetches the jars.
const startLimit = 5 * time.Minute

// RunKafka starts a Kafka for one test; it is gone when the test ends. opts.Dir is chosen if empty. Of a test that fails the ends of
// the logs are shown.
func RunKafka(tb testing.TB, opts KafkaOptions) *Kafka {
	tb.Helper()
	opts.Dir = cmp.Or(opts.Dir, tb.TempDir())
	return run(tb, func(ctx context.Context) (*Kafka, error) { return StartKafka(ctx, opts) })
}

// RunHDFS starts an HDFS for one test; it is gone when the test ends. opts.Dir is chosen if empty. Of a test that fails the ends of
// the logs are shown.
func RunHDFS(tb testing.TB, opts HDFSOptions) *HDFS {
	tb.Helper()
	opts.Dir = cmp.Or(opts.Dir, tb.TempDir())
	return run(tb, func(ctx context.Context) (*HDFS, error) { return StartHDFS(ctx, opts) })
}

// run starts a service for the length of a test.
func run[S interface{ daemons() []*Daemon }](tb testing.TB, start func(context.Context) (S, error)) S {
	tb.Helper()
	testenv.Slow(tb)
	ctx, cancel := context.WithTimeout(tb.Context(), startLimit)
	defer cancel()
	service, err := start(ctx)
	testenv.Must(tb, err)
	tb.Cleanup(func() {
		for _, d := range service.daemons() {
			d.process.Kill()
			if tb.Failed() {
				for _, exit := range d.process.Surprises() {
					tb.Log(exit)
				}
				tb.Logf("end of the log of %s:\n%s", d.Name, d.Tail(3000))
			}
		}
	})
	return service
}

// MainHDFS starts an HDFS that all tests of a package share, for use in TestMain: the caller calls end after the tests have run.
func MainHDFS(opts HDFSOptions) (h *HDFS, end func(), err error) {
	dir, err := os.MkdirTemp("", "hdfs-")
	if err != nil {
		return nil, nil, err
	}
	remove := func() { os.RemoveAll(dir) }
	opts.Dir = filepath.Join(dir, "hdfs")
	ctx, cancel := context.WithTimeout(context.Background(), startLimit)
	defer cancel()
	if h, err = StartHDFS(ctx, opts); err != nil {
		remove()
		return nil, nil, err
	}
	return h, func() { _ = h.Close(); remove() }, nil
}
