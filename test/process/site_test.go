package process

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/counter"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/linker/readiness"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

const east, west = 0, 1

// pair is two sites, with a Kafka that can be stopped.
type pair struct {
	*twosites.Sites
	t     *testing.T
	kafka *brokerProc
}

func startPair(t *testing.T, opts twosites.Options) *pair {
	p := &pair{t: t, kafka: &brokerProc{t: t, dir: t.TempDir(), port: int(netip.MustParseAddrPort(testenv.FreeAddr(t)).Port())}}
	p.kafka.start()
	t.Cleanup(p.kafka.stop)
	opts.Binary, opts.Dir, opts.Broker, opts.Settings = rig.Binary(t), t.TempDir(), p.kafka.kafka.Addresses[0], steadyLeaders+"\n"+opts.Settings
	var err error
	p.Sites, err = twosites.Start(t.Context(), opts)
	t.Cleanup(func() {
		if err := p.Close(); err != nil || t.Failed() {
			t.Errorf("%v\neast:\n%s\nwest:\n%s", err, harness.Tail(p.node(east).Log, 4000), harness.Tail(p.node(west).Log, 4000))
		}
	})
	testenv.Must(t, err)
	return p
}

func (p *pair) node(site int) *harness.Node { return p.Clusters[site].Nodes[0] }

// try runs a command line with a context, which must exit with code and print the texts.
func (p *pair) try(at, line string, code int, texts ...string) error {
	ctx, cancel := context.WithTimeout(p.t.Context(), testenv.Patience) // a command may wait for good, and its output says why
	defer cancel()
	cmd := p.Command(ctx, append(strings.Fields(line), "--context", at)...)
	out, err := cmd.CombinedOutput()
	for _, text := range append(texts, "") {
		if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), text) {
			return fmt.Errorf("at %s: %s: %v, want status %d and %q:\n%s", at, line, err, code, text, out)
		}
	}
	return nil
}

func (p *pair) want(at, line string, code int, texts ...string) {
	p.t.Helper()
	testenv.Must(p.t, p.try(at, line, code, texts...))
}

func (p *pair) await(at, line string, code int, texts ...string) {
	p.t.Helper()
	testenv.Must(p.t, p.Await(p.t.Context(), func() error { return p.try(at, line, code, texts...) }))
}

// untouched fails if a site has fenced off its peer, or has left the state that it was applied with.
func (p *pair) untouched(site int) {
	p.t.Helper()
	list, err := p.Control(site).Links(p.t.Context())
	testenv.Must(p.t, err)
	for _, k := range list {
		if k.GivenUp != "" || k.Turn != "" {
			p.t.Fatalf("link %s: given up %q, turn %q", k.Name, k.GivenUp, k.Turn)
		}
	}
}

func (p *pair) open(opts client.Options) *client.Table {
	opts.Timeout = patience
	var c *client.Client
	testenv.Eventually(p.t, "open the client", func(ctx context.Context) (err error) { c, err = client.Open(ctx, opts); return err })
	p.t.Cleanup(func() { _ = c.Close() })
	table, err := c.Table(p.t.Context(), twosites.Table(0))
	testenv.Must(p.t, err)
	return table
}

func (p *pair) both() []client.Site {
	return []client.Site{{Metas: p.Clusters[east].Metas()}, {Metas: p.Clusters[west].Metas()}}
}

func (p *pair) awaitSite(table *client.Table, site int) {
	p.t.Helper()
	testenv.Eventually(p.t, "the client moves", func(ctx context.Context) error {
		at, err := table.Locate(ctx)
		if err == nil && at.Site != twosites.Names[site] {
			err = fmt.Errorf("it is at %s", at.Site)
		}
		return err
	})
}

func (p *pair) startRouter() (addr string) {
	router, addr := new(harness.Process), testenv.FreeAddr(p.t)
	testenv.Must(p.t, router.Exec("the router", filepath.Join(p.Dir, "router.log"),
		p.Command(context.Background(), "router", "--context", twosites.Both, "--listen", addr)))
	p.t.Cleanup(router.Kill)
	return addr
}

func TestSiteCommandsWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 3, Manual: true, LinkKeys: "group: NAME"})
	routed := p.open(client.Options{Metas: []string{p.startRouter()}})
	writesAt := func(at, value string) {
		t.Helper()
		p.want(twosites.Both, "kv set t1 k s "+value, exitOK)
		p.want(at, "kv get t1 k s", exitOK, value)
		testenv.Eventually(t, "a client of the router writes", func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 3*time.Second) // it may still be sending to a frozen site
			defer cancel()
			return routed.Set(ctx, []byte("k"), []byte("s"), []byte(value))
		})
		p.want(at, "kv get t0 k s", exitOK, value)
	}
	writesAt("east", "first")

	// One table that is not ready stops all.
	p.want("west", "link pause t2 --reason test", exitOK)
	p.await("west", "site status", exitUnhealthy, "t2: the link is paused at west")
	p.want("west", "site switch --to west", exitPrecondition, "link t2")
	p.want("west", "site failover --yes", exitPrecondition, "answers")
	p.want("west", "site failover --yes --force", exitPrecondition, "link t2")
	p.untouched(east)
	p.untouched(west)
	p.await("east", "site switch --to west --group t0", exitOK, "west accepts the writes of 1 link")
	p.want("west", "link resume t2", exitOK)
	p.await("east", "site switch --to west", exitOK, "west accepts the writes of 2 links")
	p.want("west", "site switch --to west", exitOK, "nothing")
	writesAt("west", "switched")

	testenv.Must(t, p.AwaitReady(t.Context(), east))
	p.node(west).Pause()
	p.want("east", "site failover --dry-run", exitOK, "may be lost", "Nothing was done")
	p.want("east", "site failover --yes", exitOK, "accepts the writes of 3 links")
	p.want("east", "site failover --yes", exitOK, "nothing")
	writesAt("east", "failed-over")
	p.node(west).Resume()
	p.await("east", "site status", exitUnhealthy, "pegasus site failback")
	p.await("east", "site failback --yes", exitOK)
	p.want("west", "site failback --yes", exitOK, "nothing")
	p.await("west", "kv get t1 k s", exitOK, "failed-over")
	testenv.Must(t, p.AwaitReady(t.Context(), west))
	p.fixesDifferences()
}

// fixesDifferences runs what pegasus site status advises.
func (p *pair) fixesDifferences() {
	t, folder := p.t, "file://"+p.t.TempDir()
	p.want("east", "table create unlinked --partitions 2", exitOK)
	p.want("east", "table env set t0 default_ttl=86400", exitOK)
	p.want("west", "table env set t1 default_ttl=60", exitOK)
	p.want("east", "security grant shop --role read --table t0", exitOK)
	testenv.Must(t, p.Run(t.Context(), east, nil, "backup", "schedule", "set", "nightly", "--cron", "0 2 1 1 *", "--tables", "t0", "--to", folder))
	var r readiness.Report
	testenv.Eventually(t, "five differences", func(ctx context.Context) error {
		if err := p.Run(ctx, west, &r, "site", "status"); r.TakeOver != readiness.Partly || len(r.Differences) != 5 {
			return fmt.Errorf("%+v: %w", r, err)
		}
		return nil
	})
	for _, d := range r.Differences {
		command, _, _ := strings.Cut(strings.Replace(d.Fix, "URL", "file://"+t.TempDir(), 1), ";")
		shell := exec.CommandContext(t.Context(), "sh", "-c", p.Binary+strings.TrimPrefix(command, "pegasus"))
		shell.Env = p.Command(t.Context()).Env
		_, err := harness.Output(shell)
		testenv.Must(t, err)
	}
	p.await("west", "site status", exitUnhealthy, "table unlinked of east has no link")
	p.await("west", "site status --ignore tables", exitOK, "could take over now: yes")
}

func TestWitnessRefusesALossOverItsBound(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, LinkKeys: "fence_timeout: 5s, max_loss: 12s"})
	p.leaveInKafka()
	p.await("west", "site status", exitUnhealthy, "would not be automatic", "max_loss is 12s")
	p.await("east", "kv set t0 k s lost", exitOK)
	p.node(east).Kill()
	p.await("west", "site status", exitUnhealthy, "no automatic failover, although cluster east has not been heard", "max_loss is 12s")
	p.await("west", "events", exitOK, "no automatic failover", "max_loss is 12s")
	metrics, err := harness.Get(t.Context(), "http://"+p.node(west).Data+"/metrics")
	if !strings.Contains(string(metrics), `pegasus_link_automatic_failover{link="t0",state="refused"} 1`) {
		t.Errorf("no metric for the alert: %v", err)
	}
	p.untouched(west)

	p.want("west", "site failover --yes --now", exitOK, "accepts the writes of 1 link")
	p.want(twosites.Both, "kv set t0 k s decided", exitOK)
	p.recoversFromKafka()
}

// A change at one site must not leave the other one relying on the witness (writelease.W5).
func TestWitnessNeedsTheSameTermsAtBothSites(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, LinkKeys: "fence_timeout: 5s, max_loss: 10m"})
	witnessed := p.Options
	p.Manual, p.LinkKeys = true, "" // the writer needs no lease any more
	testenv.Must(t, p.ApplyAt(t.Context(), east))
	p.await("west", "site status", exitUnhealthy, "would not be automatic: cluster east lacks the link, or has another fence")
	p.Connect(east, tcpproxy.PassNothing, tcpproxy.PassAll)
	p.Connect(west, tcpproxy.PassNothing, tcpproxy.PassAll)
	p.node(west).Kill() // it remembers
	testenv.Must(t, p.node(west).Start())
	p.await("west", "events", exitOK, "no automatic failover, although cluster east has not been heard")
	p.untouched(west)

	p.Options = witnessed
	p.Connect(east, tcpproxy.PassAll, tcpproxy.PassAll)
	p.Connect(west, tcpproxy.PassAll, tcpproxy.PassAll)
	testenv.Must(t, p.Apply(t.Context()))
	testenv.Must(t, p.AwaitReady(t.Context(), west))
	readersRefuse := p.watchReaders()
	p.Manual, p.LinkKeys = true, "" // the writer still relies on the fence that the standby drops
	testenv.Must(t, p.ApplyAt(t.Context(), west))
	p.want("west", "link rm t0 --dry-run", exitPrecondition, "--risk-two-writers")
	p.want("west", "link rm t0 --yes --risk-two-writers", exitOK) // which makes it writable
	p.await("east", "cluster health", exitUnhealthy, "table t0 refuses writes", "no write lease")
	p.want("east", "site status", exitUnhealthy, "WRITES ARE REJECTED at east")
	p.await("east", "kv set t0 k s v --timeout 1s", exitPrecondition, "write lease")
	p.await("east", "events --table t0", exitOK, "writes to table t0 are refused since", "lease of a strict fence has lapsed")
	testenv.Eventually(t, "the metric", func(ctx context.Context) error {
		metrics, err := harness.Get(ctx, "http://"+p.node(east).Data+"/metrics")
		if !strings.Contains(string(metrics), `pegasus_link_finding{code="lease-lapsed",link="t0",severity="critical"} 1`) {
			return fmt.Errorf("it is missing (%v)", err)
		}
		return nil
	})
	readersRefuse()
}

func TestSiteWithoutAPartitionIsLost(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 3, Replicas: 1, Tables: 1, LinkKeys: "fence_timeout: 5s, max_loss: 10m"})
	table := p.open(client.Options{Sites: p.both()})
	at, err := table.Locate(t.Context())
	testenv.Must(t, err)
	nothingIsLost := p.keepWriting(p.open(client.Options{Metas: p.Clusters[east].Metas()}), 1)
	for _, n := range p.Clusters[east].Nodes {
		if n.Data == at.Partitions[0].Leader {
			n.Kill()
		}
	}
	p.awaitSite(table, west)
	testenv.Must(t, table.Set(t.Context(), []byte("k"), nil, []byte("v")))
	nothingIsLost()
	p.want("west", "events", exitOK, "cluster east reports that partition", "witness third agrees")
	testenv.Eventually(t, "east has stepped down", func(ctx context.Context) error {
		k, err := p.Control(east).Link(ctx, twosites.Table(0))
		if err == nil && k.Turn != admin.TurnGone {
			err = fmt.Errorf("its turn is %q", k.Turn)
		}
		return err
	})
}

// Every acknowledged increment counts once, also after a rollback and a rebuild (counter.N1).
func TestCountersOnActiveSites(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, Manual: true, Direction: "both"})
	follows := p.open(client.Options{Sites: p.both()})
	tables, total := []*client.Table{east: p.open(client.Options{Metas: p.Clusters[east].Metas()}), west: p.open(client.Options{Metas: p.Clusters[west].Metas()})}, int64(0)
	add := func(each int, at ...*client.Table) {
		t.Helper()
		var adding sync.WaitGroup
		errs := make([]error, len(at))
		for i, table := range at {
			adding.Go(func() {
				for range each {
					errs[i] = errors.Join(errs[i], counter.New(table, []byte("views")).Add(t.Context(), 1))
				}
			})
		}
		adding.Wait()
		testenv.Must(t, errors.Join(errs...))
		total += int64(each * len(at))
	}
	agree := func() {
		t.Helper()
		for _, table := range tables {
			testenv.Eventually(t, "the sites agree", func(ctx context.Context) error {
				n, err := counter.New(table, []byte("views")).Value(ctx)
				if err == nil && n != total {
					err = fmt.Errorf("the counter is %d, want %d", n, total)
				}
				return err
			})
		}
	}
	restart := func(change func()) {
		t.Helper()
		p.node(east).Kill()
		change()
		testenv.Must(t, p.node(east).Start())
		p.await("east", "table create t0 --partitions 2 --if-not-exists", exitOK)
		p.await("east", "kv set t0 is east up", exitOK)
		tables[east] = p.open(client.Options{Metas: p.Clusters[east].Metas()})
	}
	add(500, tables...)
	agree()

	dir, image := p.node(east).DataDir, filepath.Join(t.TempDir(), "image")
	restart(func() {
		testenv.Must(t, exec.CommandContext(t.Context(), "cp", "-a", dir, image).Run())
		p.awaitSite(follows, west)
		add(10, follows)
	})
	p.awaitSite(follows, east)
	add(100, follows, tables[west])
	agree()

	p.kafka.stop() // so that east counts on from its old disk
	restart(func() { testenv.Must(t, errors.Join(os.RemoveAll(dir), os.Rename(image, dir))) })
	add(7, tables...)
	p.kafka.start()
	agree()

	testenv.Must(t, counter.New(tables[west], []byte("views")).Reset(t.Context()))
	total = 0
	add(3, tables...)
	agree()

	restart(func() { testenv.Must(t, os.RemoveAll(dir)) })
	testenv.Must(t, p.Apply(t.Context()))
	add(5, tables...)
	agree()
}

// The Java client sends header version 1. It repeats a request with the table id that it began with,
// at the node of the newest route.
func TestRepeatedRequestFindsItsTableAtTheOtherSite(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 2, Manual: true, OtherIDs: true})
	call := func(ctx context.Context, addr string, req wire.Request, args, result wire.Message) error {
		c := rpc.NewClient(addr, rpc.ClientOptions{})
		defer c.Close()
		req.Version = 1
		return c.Call(ctx, &req, args, result)
	}
	routeAt := func(meta string, site int) (route wire.QueryCfgResponse) {
		testenv.Eventually(t, "a route", func(ctx context.Context) error {
			err := call(ctx, meta, wire.Request{Name: wire.RPCQueryCfg}, &wire.QueryCfgRequest{AppName: "t0"}, &route)
			if err == nil && (route.Err != wire.ErrOK || route.Partitions[0].Primary.String() != p.node(site).Data) {
				err = fmt.Errorf("%+v", route)
			}
			return err
		})
		return route
	}
	metas := map[string]string{"redirected": p.node(east).Meta, "routed": p.startRouter()}
	before := map[string]int32{}
	for name, meta := range metas {
		before[name] = routeAt(meta, east).AppID
	}
	p.await("east", "site switch --to west", exitOK)
	for name, meta := range metas {
		key := keys.Encode([]byte(name), []byte("s"))
		req := wire.Request{Name: wire.RPCPut, AppID: before[name], PartitionIndex: keys.PartitionOf(keys.RouteHash(key), 2), PartitionHash: keys.RouteHash(key)}
		if after := routeAt(meta, west); after.AppID != req.AppID || after.Partitions[1].PID.Table != req.AppID {
			t.Errorf("%s: the table was %d, and is %+v", name, req.AppID, after)
		}
		testenv.Eventually(t, "the write", func(ctx context.Context) error {
			return call(ctx, p.node(west).Data, req, &wire.UpdateRequest{Key: key, Value: []byte("repeated")}, new(wire.UpdateResponse))
		})
		p.want("west", "kv get t0 "+name+" s", exitOK, "repeated")
	}
}

func TestPlanAsksTheNodes(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 1, 2, 2)
	token := func(name string) string {
		return testenv.TempFile(t, name, strings.Repeat(name, 10))
	}
	right, source := token("right"), sites[0].nodes[0]
	source.Kill()
	testenv.Must(t, source.Start("--export.token_file="+right))
	sites[0].set(0, 1, "it serves again")
	file.add(linksfile.Link{Name: "one"})
	for path, want := range map[string]string{token("wrong"): "rejects the token", right + ".absent": "cannot be read", right: ""} {
		file.Clusters[0].Keys = fmt.Sprintf("token: {file: %q}", path)
		if code, out := sites[0].link("plan", "-f", file.save(), "--all"); (code == exitOK) != (want == "") || !strings.Contains(out, want) {
			t.Errorf("%s: status %d, want %q:\n%s", path, code, want, out)
		}
	}
}
