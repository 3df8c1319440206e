package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/history"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

const (
	// linked has a link to west and a change feed, which forbid a swap or a drop. Both tables are archived.
	linked, plain = "linked", "plain"
	linkName      = "to-west"
	feedName      = "changes"

	// patience ends a command or a start that hangs, also on a busy machine.
	patience = 3 * time.Minute
)

var tableNames = []string{linked, plain}

// world is two one-node clusters, a broker and a backup folder, and what the client knows of them.
// It is used by one goroutine. Its methods panic with a *failure, which ends the seed.
type world struct {
	ctx   context.Context
	rng   *rand.Rand
	dir   string
	trace io.Writer

	east, west *harness.Cluster
	clock      clock // of east
	kafka      *embedded.Kafka
	keyFiles   []string // of east, the one that encrypts first

	live     map[string]*tableHistory // by table name
	former   []*tableHistory          // of replaced tables, and those that a rollback has abandoned
	mirrored mirrored                 // the last time that was restored from the mirror
	serial   int                      // makes values and names unique
	counts   counts
}

// failure is a broken promise, or a step that could not be taken.
type failure struct {
	promise string
	err     error
}

func (f *failure) Error() string { return f.promise + ": " + f.err.Error() }

// The promises. promiseSetUp is none: the checker could not do its own part.
const (
	promiseRestore  = "restore"
	promiseMirror   = "mirror"
	promiseCluster  = "cluster"
	promiseLink     = "link"
	promiseFailover = "failover"
	promiseFeed     = "feed"
	promiseCure     = "cure"
	promiseWitness  = "witness"
	promisePair     = "pair"
	promiseSetUp    = "set-up"
)

func fail(promise, format string, args ...any) { panic(&failure{promise, fmt.Errorf(format, args...)}) }

func must(err error) {
	if err != nil {
		panic(&failure{promiseSetUp, err})
	}
}

func (w *world) say(format string, args ...any) {
	fmt.Fprintf(w.trace, "%s %s\n", time.Now().UTC().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

func (w *world) path(name string) string { return filepath.Join(w.dir, name) }
func (w *world) folder() string          { return "file://" + w.path("backups") }
func (w *world) mirror() string          { return "file://" + w.path("mirror") }
func (w *world) chance(p float64) bool   { return w.rng.Float64() < p }
func (w *world) anyTable() string        { return tableNames[w.rng.IntN(len(tableNames))] }

func (w *world) unique(prefix string) string {
	w.serial++
	return fmt.Sprint(prefix, w.serial)
}

// eventually repeats try until it succeeds.
func (w *world) eventually(try func(ctx context.Context) error) {
	must(testenv.Retry(w.ctx, patience, try))
}

// run runs a command that must succeed, and decodes its output into result unless that is nil.
func (w *world) run(s *harness.Cluster, result any, args ...string) { must(w.try(s, result, args...)) }

func (w *world) try(s *harness.Cluster, result any, args ...string) error {
	ctx, cancel := context.WithTimeout(w.ctx, patience)
	defer cancel()
	w.say("%s: pegasus %s", s.Name, strings.Join(args, " "))
	return s.Run(ctx, result, args...)
}

// keyFlag gives a command that reads the folder itself the keys that east has.
func (w *world) keyFlag() string { return "--key-file=" + strings.Join(w.keyFiles, ",") }

func control(s *harness.Cluster) *admin.HTTP {
	return &admin.HTTP{Members: []string{s.Nodes[0].Meta}, Timeout: patience}
}

// start starts a site, and waits until its tables serve.
func (w *world) start(s *harness.Cluster) {
	flags := []string{"--storage.memory_bytes=256MiB"}
	if s != w.west && len(w.keyFiles) > 0 {
		flags = append(flags, "--backup.key_file="+w.keyFiles[0], "--backup.decryption_key_files="+strings.Join(w.keyFiles[1:], ","))
	}
	must(s.Start(w.ctx, flags...))
	w.eventually(func(ctx context.Context) error {
		all, err := control(s).Partitions(ctx, "")
		if i := slices.IndexFunc(all, func(p admin.Partition) bool { return !p.Serving }); i >= 0 {
			err = fmt.Errorf("partition %d of table %s does not serve at %s", all[i].Index, all[i].Table, s.Name)
		}
		return err
	})
}

// startKafka starts the broker, on the port that it had before.
func (w *world) startKafka(addr string) {
	var port int
	_, err := fmt.Sscanf(addr, "127.0.0.1:%d", &port)
	must(err)
	w.eventually(func(context.Context) (err error) { // a process that another seed is forking may still hold the port
		w.kafka, err = embedded.Start(embedded.Options{Dir: w.path("kafka"), Ports: []int{port}})
		return err
	})
}

// withoutKafka runs fn while the broker is down.
func (w *world) withoutKafka(fn func()) {
	addr := w.kafka.Addresses[0]
	must(w.kafka.Close())
	w.kafka = nil
	fn()
	w.startKafka(addr)
}

func (w *world) setUp(binary string) {
	var err error
	w.east, err = harness.OneNode(binary, w.dir, "east", 1)
	must(err)
	w.west, err = harness.OneNode(binary, w.dir, "west", 2)
	must(err)
	broker, err := testenv.ReserveAddr()
	must(err)
	w.startKafka(broker)
	w.clock.file = w.path("clock")
	must(w.clock.set(0))
	w.east.Nodes[0].Env = []string{"PROMISES_CLOCK=" + w.clock.file}
	if w.chance(0.7) {
		w.keyFiles = []string{w.newKey()}
	}
	w.start(w.east)
	w.start(w.west)
	w.createTable(w.west, linked)
	w.live = map[string]*tableHistory{}
	for _, name := range tableNames {
		w.live[name] = w.createTable(w.east, name)
		w.write(name)
		w.run(w.east, nil, "archive", "start", name, "--to", w.folder(), "--cut-every", "1s")
	}
	links := linksfile.New(broker, w.east.Entry(), w.west.Entry())
	links.Kafka.Keys = "at: west"
	links.Link(linksfile.Link{Name: linkName, Table: linked, Direction: "standby"})
	links.Feed(linksfile.Feed{Name: feedName, Table: linked, Keys: "encoding: text, resolved: 1s, topic: " + feedName})
	must(links.Write(w.path("links.yaml")))
	w.run(w.east, nil, "link", "apply", "-f", w.path("links.yaml"), "--all")
	w.run(w.east, nil, "backup", "create", "--cluster", "--to", w.folder(), "--wait")
	w.run(w.east, nil, "backup", "mirror", "start", w.folder(), w.mirror(), "--every", "1s")
}

func (w *world) tearDown() error {
	var errs []error
	for _, s := range []*harness.Cluster{w.east, w.west} {
		if s != nil {
			s.Kill()
			for _, surprise := range s.Nodes[0].Surprises() {
				errs = append(errs, &failure{promiseSetUp, fmt.Errorf("%s: %s\n%s", s.Name, surprise, s.Nodes[0].Tail())})
			}
		}
	}
	if w.kafka != nil {
		errs = append(errs, w.kafka.Close())
	}
	return errors.Join(errs...)
}

func (w *world) newKey() string {
	file := w.path(w.unique("key"))
	w.run(w.east, nil, "backup", "key", file)
	return file
}

func (w *world) createTable(s *harness.Cluster, name string) *tableHistory {
	w.run(s, nil, "table", "create", name, "--partitions", fmt.Sprint(2<<w.rng.IntN(2)))
	return newHistory(w.describe(s, name).ID)
}

func (w *world) describe(s *harness.Cluster, name string) admin.Table {
	all, err := control(s).Tables(w.ctx, false)
	must(err)
	i := slices.IndexFunc(all, func(t admin.Table) bool { return t.Name == name })
	if i < 0 {
		fail(promiseSetUp, "%s has no table %s", s.Name, name)
	}
	return all[i]
}

func (w *world) scan(s *harness.Cluster, name string) rows {
	got := rows{}
	must(s.Scan(w.ctx, name, client.ScanOptions{}, func(row client.Row) { got[string(row.HashKey)] = string(row.Value) }))
	return got
}

// keyCount is small, so that writes replace and delete each other's rows.
const keyCount = 60

func (w *world) anyKey() string { return fmt.Sprint("k", w.rng.IntN(keyCount)) }

// write changes some rows of a live table at east.
func (w *world) write(name string) { w.writeTo(w.east, name, w.live[name]) }

func (w *world) writeBoth() {
	for _, name := range tableNames {
		w.write(name)
	}
}

// writeTo puts, deletes and expires rows. Each write must be acknowledged, so the history is certain.
func (w *world) writeTo(s *harness.Cluster, name string, h *tableHistory) {
	count := 5 + w.rng.IntN(40)
	w.say("%s: %d writes to %s", s.Name, count, name)
	w.counts.Writes += count
	// The table is opened for each use, because a handle would not survive what the steps do.
	must(s.WithTable(w.ctx, name, func(t *client.Table) (err error) {
		for i := 0; i < count && err == nil; i++ {
			key, next := w.anyKey(), write{Value: w.unique("v"), Earliest: w.clock.now()}
			switch kind := w.rng.IntN(10); {
			case kind < 3:
				next.Value, err = "", t.Delete(w.ctx, []byte(key), nil)
			case kind < 4:
				ttl := []time.Duration{3 * time.Second, 20 * time.Second, 24 * time.Hour}[w.rng.IntN(3)]
				next.Expires = time.Now().Add(ttl)
				err = t.Set(w.ctx, []byte(key), nil, []byte(next.Value), client.WithTTL(ttl))
			default:
				err = t.Set(w.ctx, []byte(key), nil, []byte(next.Value))
			}
			next.Latest = w.clock.ceiling()
			h.record(key, next)
		}
		return err
	}))
}

// claim says that a copy, which has just been read, has the writes up to a time.
func (w *world) claim(has time.Time, read time.Time) history.Claim {
	return history.Claim{Has: has, Expiring: w.clock.ceiling(), Read: read}
}
