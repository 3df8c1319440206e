package process

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/duplication/kafka"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// linkSite is a cluster of processes that is linked to others.
type linkSite struct {
	t      *testing.T
	name   string
	id     int
	nodes  []*proc
	metas  []string
	client *client.Client
	table  *client.Table
}

// linkSites starts clusters of so many nodes each, with a table of so many partitions, and a Kafka between them, or that of realBrokers. All is gone when
// the test ends.
func linkSites(t *testing.T, nodes int, partitions ...int) (sites []*linkSite, file *linksFile) {
	t.Helper()
	sites, file, _ = linkSitesAt(t, os.Getenv(realBrokers), nodes, partitions...)
	return sites, file
}

// linkSitesAt is linkSites for tests that say which Kafka it is: the broker HOST:PORT, or the one that is returned, where broker is empty.
func linkSitesAt(t *testing.T, broker string, nodes int, partitions ...int) (sites []*linkSite, file *linksFile, kafka *brokerProc) {
	t.Helper()
	dir := t.TempDir()
	kafka = &brokerProc{t: t, dir: filepath.Join(dir, "kafka"), port: int(netip.MustParseAddrPort(testenv.FreeAddr(t)).Port())}
	kafka.start()
	t.Cleanup(kafka.stop)
	file = &linksFile{linksfile.New(cmp.Or(broker, fmt.Sprint("127.0.0.1:", kafka.port))), t, dir}
	for i, n := range partitions {
		s := startSite(t, fmt.Sprintf("site%d", i+1), i+1, nodes)
		s.open(n)
		sites = append(sites, s)
		file.Clusters = append(file.Clusters, linksfile.Cluster{Name: s.name, ID: s.id, Metas: s.metas})
	}
	return sites, file, kafka
}

// realBrokers names a broker, HOST:PORT, that tests use in place of the embedded one, but for those that stop it.
const realBrokers = "LINK_TEST_KAFKA"

// brokerProc is a Kafka that can be stopped and started again, with what it had.
type brokerProc struct {
	t     *testing.T
	dir   string
	port  int
	kafka *embedded.Kafka
}

func (b *brokerProc) start() {
	b.t.Helper()
	testenv.Eventually(b.t, "start Kafka", func(context.Context) (err error) {
		b.kafka, err = embedded.Start(embedded.Options{Dir: b.dir, Ports: []int{b.port}})
		return err
	})
}

func (b *brokerProc) stop() {
	if b.kafka == nil {
		return
	}
	if err := b.kafka.Close(); err != nil {
		b.t.Error(err)
	}
	b.kafka = nil
}

func startSite(t *testing.T, name string, id, size int) *linkSite {
	t.Helper()
	s := &linkSite{t: t, name: name, id: id}
	c := newCluster(t, name, "repair_delay: 10m", fmt.Sprint("replicas: ", size))
	c.ID = id
	s.nodes, s.metas = launch(t, c, size)
	return s
}

// open makes the site's table, users.
func (s *linkSite) open(partitions int) {
	s.t.Helper()
	testenv.Eventually(s.t, "open the cluster", func(ctx context.Context) (err error) {
		s.client, err = client.Open(ctx, client.Options{Metas: s.metas, Timeout: patience})
		return err
	})
	s.t.Cleanup(func() { _ = s.client.Close() })
	testenv.Eventually(s.t, "create the table", func(ctx context.Context) (err error) {
		s.table, err = s.client.CreateTable(ctx, "users", client.TableSpec{Partitions: partitions, Replicas: len(s.nodes), IfNotExists: true})
		return err
	})
}

// link carries out a verb of `pegasus link` at the site, and returns its exit code and what it said.
func (s *linkSite) link(args ...string) (int, string) {
	s.t.Helper()
	var out bytes.Buffer
	code := run(s.t.Context(), slices.Concat([]string{"link"}, args, []string{"--meta", strings.Join(s.metas, ",")}), &out, &out)
	return code, out.String()
}

// must carries out a verb that has to work.
func (s *linkSite) must(args ...string) string {
	s.t.Helper()
	code, out := s.link(args...)
	if code != exitOK {
		s.t.Fatalf("pegasus link %s at %s: code %d\n%s", strings.Join(args, " "), s.name, code, out)
	}
	return out
}

// linksFile is the links file of linkSites.
type linksFile struct {
	*linksfile.File
	t   *testing.T
	dir string
}

// add adds a link, by default of the table users. On a Kafka that outlives the test it gets topics of its own.
func (f *linksFile) add(link linksfile.Link) {
	link.Table = cmp.Or(link.Table, "users")
	f.Link(link)
	if f.Kafka.Broker == os.Getenv(realBrokers) {
		added, prefix := &f.Links[len(f.Links)-1], fmt.Sprintf("%s.%d.", filepath.Base(filepath.Dir(f.dir)), os.Getpid())
		if added.Topic = prefix + added.From; added.Direction == "both" {
			added.ReverseTopic = prefix + added.To
		}
	}
}

// save writes the file as it is now, and returns its path.
func (f *linksFile) save() string {
	f.t.Helper()
	path := filepath.Join(f.dir, "links.yaml")
	testenv.Must(f.t, f.Write(path))
	return path
}

// does carries out a verb that is refused, and changes nothing, as long as a link is behind, Kafka
// does not answer, or a node that was just started does not listen yet.
func (s *linkSite) does(args ...string) (out string) {
	s.t.Helper()
	testenv.Eventually(s.t, "pegasus link "+strings.Join(args, " ")+" at "+s.name, func(context.Context) error {
		code, said := s.link(args...)
		if starting := strings.Contains(said, admin.ErrUnreachable.Error()); code != exitOK && code != exitPrecondition && !starting {
			s.t.Fatalf("pegasus link %s at %s: code %d\n%s", strings.Join(args, " "), s.name, code, said)
		}
		if out = said; code != exitOK {
			return errors.New(said)
		}
		return nil
	})
	return out
}

// status is that of a link at the site.
func (s *linkSite) status(name string) (k admin.Link, err error) {
	_, out := s.link("status", name, "-o", "json")
	out, _, _ = strings.Cut(out, "\npegasus:")
	return k, json.Unmarshal([]byte(out), &k)
}

// runs waits until all partitions of a link run at the site.
func (s *linkSite) runs(name string) {
	s.t.Helper()
	testenv.Eventually(s.t, "link "+name+" at "+s.name+" runs", func(context.Context) error {
		k, err := s.status(name)
		if err != nil {
			return err
		}
		for _, side := range []*admin.LinkSide{k.Out, k.In} {
			if side != nil && (side.State != admin.LinkRunning || side.States[admin.LinkRunning] != side.Partitions || side.Partitions == 0) {
				return fmt.Errorf("%s: %v, worst %+v", side.Name, side.States, side.Worst)
			}
		}
		return nil
	})
}

// set writes rows h000.., of one value.
func (s *linkSite) set(from, to int, value string) {
	s.t.Helper()
	for i := from; i < to; i++ {
		testenv.Eventually(s.t, "write", func(ctx context.Context) error {
			return s.table.Set(ctx, fmt.Appendf(nil, "h%03d", i), []byte("s"), []byte(value))
		})
	}
}

func (s *linkSite) delete(from, to int) {
	s.t.Helper()
	for i := from; i < to; i++ {
		testenv.Eventually(s.t, "delete", func(ctx context.Context) error { return s.table.Delete(ctx, fmt.Appendf(nil, "h%03d", i), []byte("s")) })
	}
}

// rows are all of the site: keys and what they hold.
func (s *linkSite) rows(ctx context.Context) (map[string]string, error) {
	out := map[string]string{}
	for row, err := range s.table.ScanAll(ctx, client.ScanOptions{WithTTL: true}) {
		if err != nil {
			return nil, err
		}
		out[string(row.HashKey)+"/"+string(row.SortKey)] = fmt.Sprintf("%s until %d", row.Value, row.Expires.Unix())
	}
	return out, nil
}

// digest is of rows.
func digest(rows map[string]string) string {
	h := sha256.New()
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		fmt.Fprintf(h, "%q %q\n", key, rows[key])
	}
	return fmt.Sprintf("%x", h.Sum(nil)[:8])
}

// equal waits until the sites hold the same rows, so many.
func equal(t *testing.T, want int, sites ...*linkSite) {
	t.Helper()
	testenv.Eventually(t, "sites hold the same rows", func(ctx context.Context) error {
		var texts, missing []string
		var first map[string]string
		same := true
		for _, s := range sites {
			rows, err := s.rows(ctx)
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			if first == nil {
				first = rows
			}
			for key, v := range first {
				if rows[key] != v && len(missing) < 10 {
					missing = append(missing, fmt.Sprintf("%s is %.60q at %s, and %.60q at %s", key, rows[key], s.name, v, sites[0].name))
				}
			}
			texts = append(texts, fmt.Sprintf("%s has %d rows, digest %s", s.name, len(rows), digest(rows)))
			same = same && len(rows) == want && digest(rows) == strings.Fields(texts[0])[5]
		}
		if !same {
			return fmt.Errorf("%s; want %d rows; %s", strings.Join(texts, "; "), want, strings.Join(missing, "; "))
		}
		return nil
	})
}

// kill ends a node without warning and starts it again.
func (s *linkSite) killOne(i int, between func()) {
	s.nodes[i].Kill()
	between()
	s.nodes[i].start()
}

// Rows that are written at one cluster arrive at the other, whatever is killed meanwhile; the other takes no writes of clients.
func TestLinkOneWayWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 1, 4, 8)
	a, b := sites[0], sites[1]
	file.add(linksfile.Link{Name: "one"})
	a.set(0, 50, "before") // the seed brings them
	t.Log(a.must("plan", "-f", file.save(), "--all"))
	a.does("apply", "-f", file.save(), "--all")
	if code, out := b.link("diff", "-f", file.save(), "--all"); code != exitOK {
		t.Errorf("applied, and differs: %s", out)
	}
	a.runs("one")
	b.runs("one")
	a.set(50, 100, "live")
	a.delete(0, 10)
	equal(t, 90, a, b)
	if err := b.table.Set(t.Context(), []byte("h"), []byte("s"), []byte("v")); err == nil || !strings.Contains(err.Error(), "target of a link") {
		t.Errorf("the target takes a write: %v", err)
	}

	// Paused, nothing arrives; then all of it does.
	b.must("pause", "one", "--why", "a test")
	testenv.Eventually(t, "paused", func(context.Context) error {
		k, err := b.status("one")
		if err == nil && (k.In.States[admin.LinkPaused] != 4 || !strings.Contains(k.Paused, "a test")) {
			err = fmt.Errorf("%+v", k.In)
		}
		return err
	})
	a.set(100, 120, "paused")
	if rows, err := b.rows(t.Context()); err != nil || len(rows) != 90 {
		t.Errorf("%d rows, %v", len(rows), err)
	}
	b.must("resume", "one")
	equal(t, 110, a, b)

	b.killOne(0, func() { a.set(120, 140, "target down") })
	a.killOne(0, func() {})
	a.set(140, 160, "source was down")
	equal(t, 150, a, b)
	a.runs("one")
	b.runs("one")
	testenv.Eventually(t, "a link that has nothing to do to have no lag", func(context.Context) error {
		k, err := b.status("one")
		if err == nil && (k.In.LagMS > 10_000 || k.In.Reached.IsZero()) {
			err = fmt.Errorf("%+v", k.In)
		}
		return err
	})

	evaluatedWritesArrive(t, a, b, 150)

	// Removed, the target is a table of its own again.
	b.must("rm", "one", "--yes")
	testenv.Eventually(t, "write at what was a target", func(ctx context.Context) error {
		return b.table.Set(ctx, []byte("own"), []byte("s"), []byte("v"))
	})
}

// evaluatedWritesArrive has the source work out values and times to live: the target, which has so many rows, gets what came out, and its own default_ttl
// has no say.
func evaluatedWritesArrive(t *testing.T, a, b *linkSite, rows int) {
	t.Helper()
	ctx, hash := t.Context(), []byte("evaluated")
	succeed(t, b.client.SetTableEnvs(ctx, "users", map[string]string{"default_ttl": "1000000"}))
	succeed(t, a.client.SetTableEnvs(ctx, "users", map[string]string{"default_ttl": "7200"}))
	testenv.Eventually(t, "the partition knows of default_ttl", func(ctx context.Context) error {
		succeed(t, a.table.Set(ctx, hash, []byte("put"), []byte("v")))
		ttl, err := a.table.TTL(ctx, hash, []byte("put"))
		if err == nil && (ttl <= time.Hour || ttl > 2*time.Hour) {
			err = fmt.Errorf("a row lives for %s", ttl)
		}
		return err
	})
	succeed(t, a.table.MultiSet(ctx, hash, []client.KeyValue{
		{SortKey: []byte("multi"), Value: []byte("v")}, {SortKey: []byte("count"), Value: []byte("40")}, {SortKey: []byte("checked"), Value: []byte("old")},
	}))
	for range 2 {
		_, err := a.table.Incr(ctx, hash, []byte("count"), 1)
		succeed(t, err)
	}
	isOld := client.Check{SortKey: []byte("checked"), Type: client.CheckBytesEqual, Operand: []byte("old")}
	_, err := a.table.CheckAndSet(ctx, hash, isOld, isOld.SortKey, []byte("new"))
	succeed(t, err)
	if _, err := a.table.CheckAndSet(ctx, hash, isOld, isOld.SortKey, []byte("refused")); !errors.Is(err, client.ErrConditionFailed) {
		t.Fatalf("a check that does not hold: %v", err)
	}
	equal(t, rows+4, a, b) // with the second at which each expires
	for key, want := range map[string]string{"put": "v", "multi": "v", "count": "42", "checked": "new"} {
		got, err := b.table.Get(ctx, hash, []byte(key))
		succeed(t, err)
		if ttl, err := b.table.TTL(ctx, hash, []byte(key)); err != nil || string(got) != want || ttl <= time.Hour || ttl > 2*time.Hour {
			t.Errorf("%s is %q for %s at the target, want %q for two hours: %v", key, got, ttl, want, err)
		}
	}

	succeed(t, a.client.DeleteTableEnvs(ctx, "users", "default_ttl"))
	testenv.Eventually(t, "a row that lives for ever does so at the target", func(ctx context.Context) error {
		succeed(t, a.table.Set(ctx, hash, []byte("put"), []byte("v")))
		ttl, err := b.table.TTL(ctx, hash, []byte("put"))
		if err == nil && ttl != client.NoTTL {
			err = fmt.Errorf("it lives for %s", ttl)
		}
		return err
	})
}

// succeed ends the test at an error.
var succeed = testenv.Must

// keepWriting writes new rows, up to a hundred a second, until stop is called. That says how many there are: each was acknowledged.
func (s *linkSite) keepWriting() (stop func() int) {
	ctx, ending, rows := s.t.Context(), make(chan struct{}), 0
	var wg sync.WaitGroup
	wg.Go(func() {
		for pace := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-pace {
			if err := s.table.Set(ctx, fmt.Appendf(nil, "%s-%d", s.name, rows), []byte("s"), []byte("load")); err != nil {
				s.t.Logf("write again: %v", err)
				continue
			}
			rows++
			select {
			case <-ending:
				return
			default:
			}
		}
	})
	s.t.Cleanup(wg.Wait)
	return func() int { close(ending); wg.Wait(); return rows }
}

// Both sides are written to, the same keys as well. Meanwhile nodes of both are killed, and the real Kafka between them is stopped and killed: both end with
// the same rows, and no seed had to bring them.
func TestLinkBothWaysWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	kafka := services.RunKafka(t, services.KafkaOptions{})
	broker := kafka.Brokers[0]
	sites, file, _ := linkSitesAt(t, kafka.Addresses[0], 3, 4, 8)
	a, b := sites[0], sites[1]
	file.add(linksfile.Link{Name: "both", Direction: "both"})
	a.does("apply", "-f", file.save(), "--all")
	a.runs("both")
	b.runs("both")
	write := func(round int) {
		for i := range 40 {
			a.set(i, i+1, fmt.Sprintf("a%d", round))
			b.set(i, i+1, fmt.Sprintf("b%d", round))
			if i%4 == 0 {
				b.delete(i, i+1)
			}
			if i%4 == 1 {
				testenv.Eventually(t, "write", func(ctx context.Context) error {
					return a.table.Set(ctx, fmt.Appendf(nil, "h%03d", i), []byte("s"), []byte("long"), client.WithTTL(time.Hour))
				})
			}
		}
	}
	stopA, stopB := a.keepWriting(), b.keepWriting()
	write(1)
	succeed(t, broker.Pause()) // what the node has sent lands after its death, beside what the next leaders send
	write(2)
	a.killOne(0, func() { write(3) })
	succeed(t, broker.Resume())
	b.killOne(1, func() { write(4) })
	a.runs("both")
	b.runs("both")
	succeed(t, broker.Kill())
	succeed(t, broker.Start())
	write(5)
	succeed(t, kafka.Ready(t.Context()))
	loaded := stopA() + stopB()
	a.set(1000, 1100, "only a")
	b.set(2000, 2100, "only b")
	testenv.Eventually(t, "what has lost to be counted", func(context.Context) error { // each time that a partition changes its leader this begins anew
		a.set(1, 4, "a again")
		b.set(1, 4, "b again")
		conflicts := uint64(0)
		for _, s := range sites {
			k, err := s.status("both")
			if err != nil {
				return err
			}
			conflicts += k.In.Conflicts
		}
		if conflicts == 0 {
			return errors.New("the same keys are written on both sides, and none has")
		}
		return nil
	})
	equal(t, 230+loaded, a, b)
	for _, s := range sites {
		s.runs("both")
		for _, p := range s.nodes {
			log, err := os.ReadFile(p.Log)
			succeed(t, err)
			if line := regexp.MustCompile(`.*state=(gap|regression|recreated).*`).Find(log); line != nil {
				t.Errorf("node %d of %s has lost its place in the stream: %s", p.ID, s.name, line)
			}
		}
	}
	t.Logf("report: %d rows were written while two nodes and a real broker were killed", loaded)
}

// Kafka is away, and the source takes writes all the same: the target gets them later. Away for longer than the source may keep its log, the
// target sees a gap, and is seeded by itself, with what was deleted meanwhile.
func TestLinkGapWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file, kafka := linkSitesAt(t, "", 1, 4, 2)
	a, b := sites[0], sites[1]
	file.add(linksfile.Link{Name: "one", Keys: "retain_bytes: 1MiB, on_existing: replace"})
	a.does("apply", "-f", file.save(), "--all")
	a.runs("one")
	b.runs("one")
	a.set(0, 50, "before")
	equal(t, 50, a, b)

	kafka.stop()
	a.set(50, 60, "Kafka is away")
	testenv.Eventually(t, "the source says what is in the way", func(context.Context) error {
		k, err := a.status("one")
		if err == nil && (k.Out.State != "failing" || k.Out.Worst.Why == "") {
			err = fmt.Errorf("%+v, worst %+v", k.Out.States, k.Out.Worst)
		}
		return err
	})
	kafka.start()
	equal(t, 60, a, b)

	kafka.stop()
	a.delete(0, 10)
	a.set(100, 400, strings.Repeat("x", 20_000)) // 6 MB, of which the source may keep 1 MiB for each partition
	for p := range 4 {                           // the control plane hears of it later
		testenv.Eventually(t, "the source gives its log up", func(ctx context.Context) error {
			name := fmt.Sprintf(`pegasus_link_held_bytes\{name="kafka/main/pegasus.site1.users",partition="%d",side="out",table="1"\}`, p)
			held, err := strconv.ParseFloat(metric(ctx, a.nodes[0].Data, name), 64)
			if err == nil && held > 1<<20 {
				err = fmt.Errorf("%.0f bytes are held", held)
			}
			return err
		})
	}
	kafka.start()
	equal(t, 350, a, b)
	b.runs("one")
	a.runs("one")
	a.set(400, 410, "after")
	equal(t, 360, a, b)
	log, err := os.ReadFile(b.nodes[0].Log)
	if err != nil || !bytes.Contains(log, []byte("state=gap")) || bytes.Count(log, []byte("synced a partition")) < 5 {
		t.Errorf("no gap, or no seed after it, in the log of the target: %v", err)
	}

	// What another program writes to the topic stops the link. Added anew it begins with a seed, behind that.
	spoil(t, b)
	testenv.Eventually(t, "the target stops in front of it", func(context.Context) error {
		k, err := b.status("one")
		if err == nil && k.In.States["unreadable"] != 4 {
			err = fmt.Errorf("%+v", k.In.States)
		}
		return err
	})
	b.must("rm", "one", "--yes")
	a.delete(400, 410)
	a.does("apply", "-f", file.save(), "--all")
	equal(t, 350, a, b)
	b.runs("one")
	a.set(500, 510, "after that too")
	equal(t, 360, a, b)
}

// Kafka is away for longer than the source may keep its log, and the source is killed meanwhile. The log archive has everything: the target gets it, and is
// not seeded again.
func TestLinkCatchesUpWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file, kafka := linkSitesAt(t, "", 1, 2, 2)
	a, b := sites[0], sites[1]
	folder := "file://" + filepath.Join(t.TempDir(), "backups")
	file.add(linksfile.Link{Name: "one", Keys: "retain_bytes: 1MiB"})
	a.does("apply", "-f", file.save(), "--all")
	a.runs("one")
	b.runs("one")
	a.writesTo(folder, "archive start users")
	a.set(0, 50, "before")
	equal(t, 50, a, b)
	seeds := b.said("synced a partition")

	kafka.stop()
	a.delete(0, 10)
	a.set(100, 400, strings.Repeat("x", 20_000)) // 6 MB, of which the source may keep 1 MiB for each partition
	a.awaitReleasedLog(folder, 3<<20)
	a.nodes[0].Kill()
	a.nodes[0].start()
	kafka.start()
	equal(t, 340, a, b)
	a.runs("one")
	b.runs("one")
	if a.said("catching up from the log archive") == 0 {
		t.Error("the source has read nothing out of the archive")
	}
	if gaps, again := b.said("state=gap"), b.said("synced a partition")-seeds; seeds == 0 || gaps+again > 0 {
		t.Errorf("%d seeds before, %d gaps, %d seeds after them", seeds, gaps, again)
	}
}

// writesTo runs a command line that takes a backup folder.
func (s *linkSite) writesTo(folder, line string) {
	s.t.Helper()
	var out bytes.Buffer
	if code := run(s.t.Context(), append(strings.Fields(line), "--to", folder, "--meta", strings.Join(s.metas, ",")), &out, &out); code != exitOK {
		s.t.Fatalf("%s: code %d\n%s", line, code, &out)
	}
}

// said counts a text in the log of the site's first node.
func (s *linkSite) said(what string) int {
	s.t.Helper()
	log, err := os.ReadFile(s.nodes[0].Log)
	succeed(s.t, err)
	return bytes.Count(log, []byte(what))
}

// awaitReleasedLog waits until the archive in folder has let the raft log shrink to at most limit bytes.
func (s *linkSite) awaitReleasedLog(folder string, limit float64) {
	s.t.Helper()
	testenv.Eventually(s.t, "the source lets its log go", func(ctx context.Context) error {
		s.writesTo(folder, "backup create --tables users --wait") // makes durable how far the archive has come
		held, err := strconv.ParseFloat(metric(ctx, s.nodes[0].Data, `pegasus_raft_log_bytes\{table="users"\}`), 64)
		if err == nil && held > limit {
			err = fmt.Errorf("its log has %.0f bytes", held)
		}
		return err
	})
}

// spoil writes a record that does not belong there to each partition of the topic that a link reads.
func spoil(t *testing.T, target *linkSite) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// A sync, and the search for an offset that follows it, would rightly skip the record.
	now := time.Now()
	target.awaitLink("one", "a reader that has found its offset", func(k admin.Link) bool { return k.In.Reached.After(now) })
	k, err := target.status("one")
	must(err)
	in, err := links.ParseInboundConfig(k.Inbound.Config)
	must(err)
	topic, err := kafka.Open(in.Kafka, in.Topic)
	must(err)
	for p := range in.SourcePartitions {
		sink, err := topic.Sink(int(p), kafka.SinkOptions{Partitions: int(in.SourcePartitions)})
		must(err)
		ctx, cancel := context.WithCancel(t.Context())
		ended, done := make(chan error, 1), make(chan error, 1)
		go func() { ended <- sink.Run(ctx) }()
		sink.Publish([]stream.Record{{Header: stream.Header{
			Version: stream.Version, Kind: stream.KindHandOver, Last: true, Source: stream.Source{Cluster: 99, Table: 1, Partition: p, Partitions: in.SourcePartitions},
			Position: stream.Position{Generation: 1, Epoch: 2, Index: 1}, Prev: stream.Position{Generation: 1, Epoch: 1, Index: 1},
		}}}, func(err error) { done <- err })
		must(<-done)
		cancel()
		<-ended
	}
	must(topic.Close())
}

// Three clusters of different partition counts, each linked with both others: what is written anywhere is everywhere, once, and a key that all
// of them write ends the same at all.
func TestLinkMeshWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 1, 4, 8, 16)
	sites[0].set(0, 30, "from before")
	for _, pair := range [][2]int{{1, 2}, {2, 3}, {3, 1}} {
		file.add(linksfile.Link{Name: fmt.Sprintf("l%d%d", pair[0], pair[1]), From: fmt.Sprint("site", pair[0]), To: fmt.Sprint("site", pair[1]), Direction: "both"})
	}
	sites[0].does("apply", "-f", file.save(), "--all")
	for i, s := range sites {
		s.set(1000*(i+1), 1000*(i+1)+50, s.name)
		s.set(0, 10, s.name)
	}
	for i, s := range sites {
		s.delete(1000*(i+1), 1000*(i+1)+5)
		s.set(20, 30, s.name)
	}
	sites[0].delete(15, 20)
	equal(t, 25+3*45, sites...)
	for i, names := range [][]string{{"l12", "l31"}, {"l12", "l23"}, {"l23", "l31"}} {
		for _, name := range names {
			sites[i].runs(name)
		}
	}
	for _, s := range sites {
		testenv.Eventually(t, "all links are well at "+s.name, func(context.Context) error {
			if code, out := s.link("status"); code != exitOK {
				return fmt.Errorf("code %d\n%s", code, out)
			}
			return nil
		})
	}
}
