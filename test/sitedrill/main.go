// Command sitedrill loses the writing one of two paired, secured sites again and again, while
// applications on the SDK and on a Redis client write, and an operator changes the catalog.
// A witness fails over, and the drill fails back.
//
//	make site-drill ROUNDS=10
//
// It fails if both sites accept writes, if more is lost than the failover has stated, if an
// application pauses for more than 15 seconds, or if a promise about the catalog is broken.
// See docs/testing.md.
//
// With -sites 3 it runs the drill of package threesites instead.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
	"github.com/pegasuskv/pegasus/internal/testenv/wan"
	"github.com/pegasuskv/pegasus/test/internal/threesites"
)

func main() { harness.Main(run) }

// goal is how soon applications must write again.
const goal = 15 * time.Second

func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	flags := flag.NewFlagSet("sitedrill", flag.ContinueOnError)
	flags.SetOutput(stderr)
	binary := flags.String("pegasus", "bin/pegasus", "the command to test")
	rounds := flags.Int("rounds", 10, "how often each fault strikes")
	scale := flags.Int("scale", 0, "instead, measure the idle cost, a switchover and a failover of this many tables in each round")
	mode := flags.String("mode", "fresh", "of the pair of two sites: fresh or consistent")
	sites := flags.Int("sites", 2, "2 for two linked clusters, or 3 for one cluster over three sites")
	untimed := flags.Bool("untimed", false, "with three sites, check no speeds, and let each fault strike only one site in a round")
	if flags.Parse(args) != nil || flags.NArg() > 0 || *rounds < 1 || *scale < 0 {
		fmt.Fprintln(stderr, "sitedrill: want only flags, and positive counts")
		return 2
	}
	if valid := *sites == 2 && !*untimed || *sites == 3 && *scale == 0; !valid {
		fmt.Fprintln(stderr, "sitedrill: want -sites 2, which allows -scale, or -sites 3, which allows -untimed")
		return 2
	}
	if *sites == 3 && !wan.Isolated() {
		return runIsolated(ctx, args, stdout, stderr)
	}
	dir, err := os.MkdirTemp("", "sitedrill-")
	if err == nil && *sites == 3 {
		err = threesites.Run(ctx, threesites.Options{Binary: *binary, Dir: dir, Rounds: *rounds, Untimed: *untimed}, stdout)
	} else if err == nil {
		err = withKafka(ctx, *binary, dir, func(opts twosites.Options) error {
			opts.LinkKeys = "mode: " + *mode
			if *scale > 0 {
				opts.Tables = *scale
				opts.Paired = true
				opts.Settings = "storage: {memory_bytes: 1GiB}"
				return runScale(ctx, opts, *rounds, stdout)
			}
			o, err := runDrill(ctx, opts, faults, *rounds, stdout)
			return errors.Join(err, o.missed, report(o.rounds, stdout))
		})
	}
	if err != nil {
		fmt.Fprintf(stderr, "sitedrill: %v\nthe logs are in %s\n", err, dir)
		return 1
	}
	_ = os.RemoveAll(dir)
	return 0
}

// runIsolated calls run in a process with a network namespace of its own.
func runIsolated(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	cmd := wan.Isolate(ctx, args...)
	cmd.Stdout, cmd.Stderr = stdout, stderr
	if err := cmd.Start(); err != nil {
		fmt.Fprintln(stderr, "sitedrill: three sites need root or user namespaces:", err)
		return 1
	}
	if cmd.Wait() != nil {
		return 1
	}
	return 0
}

// withKafka gives use the options of two three-node sites with a real broker.
func withKafka(ctx context.Context, binary, dir string, use func(twosites.Options) error) (err error) {
	if binary, err = filepath.Abs(binary); err != nil {
		return err
	}
	var toKafka [2]*tcpproxy.Proxy
	proxied := map[string]string{}
	for site := range toKafka {
		addr, err := testenv.ReserveAddr()
		if err == nil {
			toKafka[site], err = tcpproxy.New(addr)
		}
		if err != nil {
			return err
		}
		defer toKafka[site].Close()
		proxied[addr] = toKafka[site].Addr
	}
	// Kafka's own timers. With those of tests, a broker of 400 partitions on a busy machine fences itself.
	timers := map[string]string{"broker.session.timeout.ms": "9000", "broker.heartbeat.interval.ms": "2000", "log.retention.check.interval.ms": "300000"}
	kafka, err := services.StartKafka(ctx, services.KafkaOptions{Dir: filepath.Join(dir, "kafka"), Proxied: proxied, Properties: timers})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, kafka.Close()) }()
	return use(twosites.Options{
		Binary: binary, Dir: dir, Broker: kafka.Addresses[0], ToKafka: toKafka, Nodes: 3, Tables: 10, Settings: "storage: {memory_bytes: 256MiB}",
	})
}

// report prints the median and the worst of each fault, and fails if the goal was missed.
func report(results map[string][]result, out io.Writer) (err error) {
	for _, f := range faults {
		var pauses, spans []time.Duration
		var rows []int
		for _, r := range results[f.name] {
			pauses = append(pauses, r.pause)
			spans = append(spans, r.span)
			rows = append(rows, r.lost)
		}
		if len(pauses) == 0 {
			continue
		}
		slices.Sort(pauses)
		fmt.Fprintf(out, "%-8s %d rounds: all applications wrote again after %.1f s at the median, and %.1f s at worst; "+
			"%d to %d rows were lost, the writes of at most %.1f s\n", f.name, len(pauses), pauses[len(pauses)/2].Seconds(),
			slices.Max(pauses).Seconds(), slices.Min(rows), slices.Max(rows), slices.Max(spans).Seconds())
		if slices.Max(pauses) > goal {
			err = fmt.Errorf("applications paused for more than %s", goal)
		}
	}
	return err
}
