package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

type options struct {
	binary  string
	seconds time.Duration
	carried int
	slow    int
}

func main() { harness.Main(run) }

func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	var o options
	flags := flag.NewFlagSet("overload", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&o.binary, "binary", "", "the program pegasus; empty builds it")
	flags.DurationVar(&o.seconds, "seconds", 2*time.Second, "length of each part")
	flags.IntVar(&o.carried, "carried", 2048, "writes at a time that the cluster carries; ten times of it are too many")
	flags.IntVar(&o.slow, "slow", 1000, "clients that do not read their answers")
	if err := flags.Parse(args); err != nil {
		return 2
	}
	if o.carried < 1 || o.slow < 1 || o.seconds <= 0 || flags.NArg() > 0 {
		fmt.Fprintln(stderr, "overload: -carried, -slow and -seconds must be above 0, and there are no arguments")
		return 2
	}
	report, err := overload(ctx, o, stderr)
	if report != nil {
		enc := json.NewEncoder(stdout)
		enc.SetIndent("", "  ")
		err = errors.Join(err, enc.Encode(report))
	}
	if err != nil {
		fmt.Fprintf(stderr, "overload: %v\n", err)
		return 1
	}
	return 0
}

// overload runs all parts on a cluster of its own. Whatever is not as promised is joined into the error.
func overload(ctx context.Context, o options, stderr io.Writer) (_ *report, err error) {
	dir, err := os.MkdirTemp("", "overload")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if o.binary == "" {
		if o.binary, err = harness.Build(ctx, dir); err != nil {
			return nil, err
		}
	}
	c := cluster{&harness.Cluster{Binary: o.binary, Dir: dir}}
	defer c.Kill()
	if err := c.start(ctx); err != nil {
		return nil, err
	}
	t, err := openTable(ctx, c.Metas())
	if err != nil {
		return nil, err
	}
	defer t.close()
	calm, err := openTable(ctx, c.Metas())
	if err != nil {
		return nil, err
	}
	defer calm.close()
	s := &scenario{options: o, cluster: c, table: t, calm: calm, stderr: stderr, report: &report{}}
	return s.report, s.all(ctx)
}
