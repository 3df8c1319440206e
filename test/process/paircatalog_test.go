package process

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

const exitPending = 11

const witnessed = "witness: third, fence_timeout: 5s"

// applyPair replaces the links in both sites' files with a pair, and applies the files.
func (p *pair) applyPair(keys string, feeds ...linksfile.Feed) {
	p.t.Helper()
	f := linksfile.New("")
	head := f.String()
	f.Feeds, f.Pairs = feeds, []linksfile.Pair{{Name: "pair", From: "east", To: "west", Keys: keys}}
	for _, name := range twosites.Names {
		text, err := os.ReadFile(filepath.Join(p.Dir, name+".yaml"))
		testenv.Must(p.t, err)
		addresses, _, _ := strings.Cut(string(text), "\nlinks")
		file := filepath.Join(p.Dir, name+"-pair.yaml")
		testenv.Must(p.t, os.WriteFile(file, []byte(addresses+"\n"+strings.TrimPrefix(f.String(), head)), 0o600))
		p.want(name, "link apply --yes -f "+file, 0)
	}
}

// awaitPair waits until a site's status of the pair is as wanted.
func (p *pair) awaitPair(site int, wanted func(*admin.Pair) bool) (status *admin.Pair) {
	p.t.Helper()
	testenv.Must(p.t, p.Await(p.t.Context(), func() (err error) {
		if status, err = p.Control(site).Pair(p.t.Context()); err == nil && !wanted(status) {
			status.Config = nil
			err = fmt.Errorf("at %s: %+v", twosites.Names[site], status)
		}
		return err
	}))
	return status
}

// protects waits until a site owns the catalog, and both have exactly these tables, all protected.
func (p *pair) protects(owner int, tables ...string) {
	p.t.Helper()
	for _, site := range []int{owner, 1 - owner} {
		p.awaitPair(site, func(s *admin.Pair) bool {
			return s.InStep && s.Owner == twosites.Names[owner] &&
				slices.EqualFunc(s.Tables, tables, func(t admin.PairTable, name string) bool { return t.Name == name && t.Unprotected == "" })
		})
	}
}

// syncNumber changes with each resync of a link at west.
func (p *pair) syncNumber(link string) int64 {
	k, err := p.Control(west).Link(p.t.Context(), link)
	testenv.Must(p.t, err)
	return k.Seed
}

func (p *pair) wantGrants(site int, principals ...string) {
	p.t.Helper()
	policy, err := p.Control(site).Policy(p.t.Context())
	if err != nil || !slices.EqualFunc(policy.Grants, principals, func(g access.Grant, name string) bool { return g.Principal == name }) {
		p.t.Fatalf("grants at %s: %v, %v; want those of %v", twosites.Names[site], policy.Grants, err, principals)
	}
}

func TestPairFollowsTheWriter(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 2, OtherIDs: true, Manual: true})
	p.want("east", "kv set t1 k s first", 0)
	adopted := p.syncNumber("t1")
	p.applyPair("exclude: [tmp*]")
	p.protects(east, "t0", "t1")

	for _, line := range []string{"table create x", "table drop t0 --yes", "table env set t0 default_ttl=5", "security grant x --role monitor"} {
		p.want("west", line, 3, "cluster east owns the catalog")
	}
	p.want("east", "link rm t0 --yes", 3, "pair pair maintains")
	p.want("west", "table create tmp_own --partitions 2", 0)

	// A purged table stays recallable at the standby, with its last row, although its name is used again.
	p.want("east", "kv set t0 k s last", 0)
	p.want("east", "table drop t0 --hold 1s --yes", 0)
	p.want("east", "table create t0 --partitions 4", 0)
	p.want("east", "kv set t0 k s second", 0)
	p.want("east", "table env set t0 default_ttl=86400", 0)
	p.want("east", "table rename t1 users", 0)
	p.protects(east, "t0", "users")
	p.want("west", "kv get t0 k s", 0, "second")
	p.want("west", "table env get t0", 0, "86400")
	p.want("west", "table recall t0 --as saved", 0)
	p.await("west", "kv get saved k s", 0, "last")
	p.want("east", "kv set users k s renamed", 0)
	p.await("west", "kv get users k s", 0, "renamed")
	if now := p.syncNumber("t1"); now != adopted {
		t.Errorf("the adoption or the rename has resynced the table: sync %d, was %d", now, adopted)
	}

	// The standby's own table joins when the catalog moves there.
	p.want("east", "site switch --to west", 0)
	p.protects(west, "saved", "t0", "users")
	p.want("east", "table create x", 3, "cluster west owns the catalog")
	p.want("west", "table swap t0 saved --yes", 0)
	p.protects(west, "t0", "users")
	p.want("west", "site switch --to east", 0)
	p.await("east", "kv get t0 k s", 0, "last")
}

func TestPairSharesBackupsAndFeeds(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, Manual: true})
	feed, folder := linksfile.Feed{Name: "changes", Table: "t0", From: "east"}, "file://"+t.TempDir()
	p.applyPair("")
	p.protects(east, "t0")
	p.want("east", "kv set t0 k s good", 0)
	testenv.Must(t, p.Run(t.Context(), east, nil, "backup", "schedule", "set", "daily", "--cron", "0 2 * * *", "--cluster", "--archive", "--wait", "--to", folder+"/east"))
	p.awaitPair(east, func(s *admin.Pair) bool {
		return !s.InStep && strings.Contains(fmt.Sprint(s.Problems), "--backup-to west=URL")
	})

	p.applyPair(fmt.Sprintf("backup_to: {west: %q}", folder+"/west"), feed)
	p.protects(east, "t0")
	p.await("west", "backup status", 0)
	p.await("west", "link verify changes", 0)
	p.await("west", "link status changes -o json", 0, "pegasus.feed.changes.west")
	p.want("west", "backup schedule pause daily", 3, "cluster east owns the catalog")

	// The file still names east after a switchover, and gives each site the topics that it would have had before.
	p.want("east", "site switch --to west", 0)
	p.protects(west, "t0")
	p.applyPair(fmt.Sprintf("backup_to: {west: %q}", folder+"/west"), feed, linksfile.Feed{Name: "later", Table: "t0", From: "east"})
	p.await("west", "link status later -o json", 0, `"pegasus.feed.later.west"`)
	p.await("east", "link status later -o json", 0, `"pegasus.feed.later"`)
	p.want("west", "link rm later --yes", 0)
	p.protects(west, "t0")
	p.want("west", "site switch --to east", 0)
	p.protects(east, "t0")

	// A restore replaces the table at both sites, also if it is swapped in before its copy is current.
	p.want("east", "link rm changes --yes", 0)
	p.want("east", "restore start --table back --source t0 --wait --from "+folder+"/east", 0)
	p.want("east", "kv set t0 k s bad", 0)
	p.want("east", "table swap t0 back --yes", 0)
	p.want("east", "backup schedule pause daily", 0)
	p.protects(east, "t0")
	p.want("west", "kv get t0 k s", 0, "good")
	p.want("west", "backup schedule ls", 0, "paused", folder+"/west")
}

func TestPairUndoesWhatALostWriterNeverSent(t *testing.T) {
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 2, LinkKeys: "fence_timeout: 5s"})
	p.want("east", "security grant mallory --role monitor", 0)
	p.applyPair(witnessed)
	p.want("east", "kv set t1 k s kept", 0)
	p.protects(east, "t0", "t1")
	p.await("west", "kv get t1 k s", 0, "kept")

	// The silence of the dropped table's link must not cause a failover.
	p.Connect(east, tcpproxy.PassNothing, tcpproxy.PassAll)
	p.Connect(west, tcpproxy.PassNothing, tcpproxy.PassAll)
	p.want("east", "table drop t1 --yes", 0)
	p.want("east", "table create unsent --partitions 2", 0)
	p.want("east", "kv set unsent k s v", 0)
	p.want("east", "security grant bob --role monitor", 0)
	p.want("east", "security revoke mallory --all", exitPending, "pending")
	p.untouched(west)

	p.node(east).Kill()
	p.awaitPair(west, func(s *admin.Pair) bool { return s.Refusal == "" })
	p.want("west", "table create later --partitions 2", 0)
	p.want(twosites.Both, "kv set later k s new", 0)
	p.want("west", "security grant carol --role monitor", 0)
	p.Connect(east, tcpproxy.PassAll, tcpproxy.PassAll)
	p.Connect(west, tcpproxy.PassAll, tcpproxy.PassAll)
	testenv.Must(t, p.node(east).Start())
	p.await("west", "site failback --dry-run", 0, "drop table t1", "create table unsent", "grant monitor to bob")
	p.want("west", "site failback --yes", 0)
	p.protects(west, "later", "t0", "t1", "unsent")
	p.wantGrants(east, "carol")
	p.wantGrants(west, "carol")
	p.want("west", "site switch --to east", 0)
	p.protects(east, "later", "t0", "t1", "unsent")
	p.want("east", "kv get t1 k s", 0, "kept")
	p.want("east", "kv get later k s", 0, "new")
	p.want("east", "kv get unsent k s", 0, "v")
}

// The table's copy is paused, so it is never current before the failover.
func TestPairFailsOverWithoutANewTable(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, LinkKeys: "fence_timeout: 5s"})
	p.applyPair(witnessed)
	p.protects(east, "t0")
	p.want("east", "table create fresh --partitions 2", 0)
	testenv.Must(t, harness.Poll(t.Context(), 20*time.Millisecond, func() error {
		return admin.PauseLinkRoute.At("fresh").Do(t.Context(), p.Control(west), admin.Because{})
	}))
	p.want("east", "kv set fresh k s kept", 0)
	p.node(east).Kill()
	status := p.awaitPair(west, func(s *admin.Pair) bool { return s.Refusal == "" })
	if k, err := p.Control(west).Link(t.Context(), "fresh"); err != nil || k.Writable() || status.Tables[0].Unprotected == "" {
		t.Fatalf("the incomplete copy has the role %s, and the status %+v: %v", k.SiteRole(), status.Tables, err)
	}
	metrics, err := harness.Get(t.Context(), "http://"+p.node(west).Meta+"/metrics")
	for _, line := range []string{`pegasus_pair_in_step{pair="pair"} 0`, `pegasus_pair_unprotected_tables{pair="pair"} 1`} {
		if !strings.Contains(string(metrics), line) {
			t.Errorf("no metric %s: %v", line, err)
		}
	}
	p.want("west", "link resume fresh", 0)
	testenv.Must(t, p.node(east).Start())
	p.await("west", "site failback --yes", 0)
	p.protects(west, "fresh", "t0")
	p.want("west", "kv get fresh k s", 0, "kept")
	p.want("west", "kv set fresh k s moved", 0)
}

func TestPairRefillsARebuiltSite(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, direction := range []string{"standby", "both"} {
		t.Run(direction, func(t *testing.T) {
			t.Parallel()
			p := startPair(t, twosites.Options{Nodes: 1, Tables: 2, OtherIDs: true, Manual: true, Direction: direction})
			p.applyPair("direction: " + direction)
			p.protects(east, "t0", "t1")
			p.want("west", "table create x", 3, "cluster east owns the catalog")
			p.want("east", "security grant alice --role monitor", 0)
			p.want("east", "table drop t0 --yes", 0)
			p.want("east", "kv set t1 k s kept", 0)
			p.protects(east, "t1")
			p.node(east).Kill()
			p.want("west", "site failover --yes", 0)
			testenv.Must(t, os.RemoveAll(p.node(east).DataDir))
			testenv.Must(t, p.node(east).Start())
			p.await("east", "cluster health", 0)
			p.applyPair("direction: " + direction)
			p.await("west", "site failback --yes", 0)
			p.protects(west, "t1")
			p.want("west", "site switch --to east", 0)
			p.protects(east, "t1")
			p.want("east", "kv get t1 k s", 0, "kept")
			p.wantGrants(east, "alice")
		})
	}
}

func TestPairReturnsTheCatalogToARebuiltControlPlane(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for site, name := range twosites.Names {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startPair(t, twosites.Options{Nodes: 3, Tables: 1, Manual: true})
			p.want("east", "kv set t0 k s kept", 0)
			p.want("east", "security grant alice --role monitor", 0)
			p.applyPair("fence: strict")
			p.protects(east, "t0")
			p.rebuildControlPlane(site)
			p.applyPair("fence: strict")
			p.awaitPair(east, func(s *admin.Pair) bool { return s.InStep && s.Refusal == "" })
			p.wantGrants(site, "alice")
			p.await("east", "kv set t0 k new v", 0)
			p.want("east", "kv get t0 k s", 0, "kept")
			p.await("west", "kv get t0 k new", 0, "v")
			p.protects(east, "t0")
		})
	}
}

// rebuildControlPlane takes the disks of all nodes of a site but one, and recovers from that.
func (p *pair) rebuildControlPlane(site int) {
	p.t.Helper()
	name := twosites.Names[site]
	lost := p.Clusters[site].Nodes[1:]
	for _, n := range lost {
		n.Kill()
		testenv.Must(p.t, os.RemoveAll(n.DataDir))
	}
	for _, n := range lost {
		testenv.Must(p.t, n.Start())
	}
	p.await(name, "unsafe rebuild-meta --dry-run", 0, "t0")
	p.want(name, "unsafe rebuild-meta --yes", 0)
	p.await(name, "unsafe recover --dry-run", 0, "t0")
	p.await(name, "unsafe recover --yes", 0)
	p.await(name, "partition ls --down", 0, "no matching")
}

// The rebuild forgets the failover, so the old writer's pair counts.
func TestPairKeepsTheWritesOfAForgottenFailover(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 3, Tables: 1, Manual: true})
	p.want("east", "kv set t0 k changed old", 0)
	p.want("east", "kv set t0 k deleted old", 0)
	p.applyPair("")
	p.protects(east, "t0")
	for _, n := range p.Clusters[east].Nodes {
		n.Kill()
	}
	p.await("west", "site failover --yes", 0)
	p.await("west", "kv set t0 k changed new", 0)
	p.await("west", "kv del t0 k deleted", 0)
	p.rebuildControlPlane(west)
	for _, n := range p.Clusters[east].Nodes {
		testenv.Must(t, n.Start())
	}
	p.await("east", "table ls", 0, "t0")
	p.applyPair("")
	p.protects(east, "t0")
	for _, name := range twosites.Names {
		p.await(name, "kv get t0 k changed", 0, "new")
		p.await(name, "kv count t0", 0, "1")
	}
}

func TestReplacedWriterStaysFencedOff(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, Manual: true})
	p.applyPair("")
	p.protects(east, "t0")
	p.node(east).Kill()
	p.want("west", "site failover --yes", 0)
	p.want("west", "site unpair --yes --risk-two-writers", 0)
	testenv.Must(t, p.node(east).Start())
	testenv.Must(t, p.Await(t.Context(), func() error {
		k, err := p.Control(east).Link(t.Context(), "t0")
		if err == nil && k.Writable() {
			err = errors.New("east is a second writer")
		}
		return err
	}))
	p.want("east", "site unpair --yes", 3, "has taken over", "TWO WRITERS")
	p.want("east", "site unpair --yes --risk-two-writers", 0, "keep all clients away")
	p.await("east", "kv set t0 k s own", 0)
}

// The successor has the lost writer's name and id. The lost one returns at other addresses, or in its place.
func TestWriterReturnsAfterItsSuccessor(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, Manual: true})
	p.applyPair("")
	p.protects(east, "t0")
	old := p.identityOf(east)
	p.awaitIdentity(old)
	n := p.node(east)
	swap := func(keepAs, take string) {
		n.Kill()
		testenv.Must(t, os.Rename(n.DataDir, n.DataDir+keepAs))
		if take != "" {
			testenv.Must(t, os.Rename(n.DataDir+take, n.DataDir))
		}
	}
	swap(".old", "")
	p.want("west", "site failover --yes", 0)
	testenv.Must(t, n.Start())
	p.await("east", "cluster health", 0)
	p.applyPair("")
	p.await("west", "site failback --yes", 0)
	p.protects(west, "t0")
	successor := p.identityOf(east)
	p.awaitIdentity(successor)

	poll := admin.PeerWordRoute.At(1)
	for caller, admitted := range map[string]bool{old: false, successor: true, "": true} {
		if _, err := poll.With("cluster", caller).Call(t.Context(), p.Control(west), nil); (err == nil) != admitted {
			t.Errorf("the poll of %q: %v", caller, err)
		}
	}

	swap(".new", ".old")
	testenv.Must(t, n.Start())
	p.await("east", "site status", 10, "was replaced", "stop it for good")
	if k, err := p.Control(east).Link(t.Context(), "t0"); err != nil || k.Writable() {
		t.Errorf("the old east is a second writer: %v", err)
	}
	for _, line := range []string{"site failback --yes", "site switch --to east", "site failover --yes --force --risk-two-writers", "site unpair --yes",
		"link rm t0 --yes", "table create x"} {
		p.want("east", line, 3, "TWO WRITERS")
	}
	p.want("west", "kv set t0 k s v", 0)
	p.awaitIdentity(successor)

	swap(".old", ".new")
	testenv.Must(t, n.Start())
	p.await("west", "site status", 0)

	// Once both have ended their pairs, the old one may be paired again.
	swap(".new", ".old")
	testenv.Must(t, n.Start())
	p.await("east", "site unpair --yes --risk-two-writers", 0)
	p.await("west", "site unpair --yes --risk-two-writers", 0)
	p.await("east", "table drop t0 --yes", 0)
	p.await("west", "table drop t0 --yes", 0)
	p.applyPair("")
	p.awaitIdentity(old)
	p.await("east", "table create again", 0)
	p.protects(east, "again")
}

// The successor has other addresses and another CA, so the survivor refuses the old writer's certificate.
func TestWriterReturnsToASecuredPair(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, Paired: true})
	p.awaitIdentity(p.identityOf(east))
	p.node(east).Kill()
	p.await("west", "kv set t0 k s v", 0) // the witness decides
	p.await("west", "site unpair --yes --risk-two-writers", 0)

	old := p.Clusters[east]
	next := &harness.Cluster{
		Binary: old.Binary, Dir: filepath.Join(p.Dir, "next"), Name: old.Name, ID: old.ID, MetaSettings: old.MetaSettings, CommandEnv: old.CommandEnv,
	}
	testenv.Must(t, os.MkdirAll(next.Dir, 0o700))
	n, err := next.Add()
	testenv.Must(t, err)
	t.Cleanup(n.Kill)
	next.Members = next.Nodes
	testenv.Must(t, next.Secure(t.Context(), filepath.Join(next.Dir, "secure"), "file://"+filepath.Dir(p.Dir)))
	testenv.Must(t, next.Launch(1))
	p.want("west", "site pair west east --yes --set kafka.at=third-site --kafka "+p.Broker, 0)

	testenv.Must(t, p.node(east).Start())
	testenv.Must(t, p.Await(t.Context(), func() error {
		k, err := p.Control(east).Link(t.Context(), "t0")
		if err == nil && (k.Writable() || !k.Roles().Replaced) {
			err = fmt.Errorf("the old east does not know that it was replaced: %+v", k.TableRole)
		}
		return err
	}))
	p.await("west", "kv set t0 k later v", 0)
}

func (p *pair) identityOf(site int) string {
	p.t.Helper()
	info, err := p.Control(site).Info(p.t.Context())
	testenv.Must(p.t, err)
	return admin.IdentityOf(info.UUID)
}

// awaitIdentity waits until west takes a cluster for east.
func (p *pair) awaitIdentity(cluster string) {
	p.t.Helper()
	testenv.Must(p.t, p.Await(p.t.Context(), func() error {
		remotes, err := p.Control(west).Remotes(p.t.Context())
		if err == nil && remotes[0].Identity.Cluster != cluster {
			err = fmt.Errorf("west knows east as %+v, want %s", remotes[0].Identity, cluster)
		}
		return err
	}))
}

func TestStagingPairLeavesProductionAlone(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startPair(t, twosites.Options{Nodes: 1, Tables: 1, Manual: true})
	p.applyPair("")
	p.protects(east, "t0")

	// Its links begin under other topics, and are then given those of production.
	opts := p.Options
	opts.Dir, opts.Topics = t.TempDir(), "staging."
	sites, err := twosites.Start(t.Context(), opts)
	t.Cleanup(func() { testenv.Must(t, sites.Close()) })
	testenv.Must(t, err)
	staging := &pair{t: t, Sites: sites}
	file := filepath.Join(staging.Dir, "east.yaml")
	text, err := os.ReadFile(file)
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(file, []byte(strings.ReplaceAll(string(text), opts.Topics, p.Topics)), 0o600))
	staging.want("east", "link apply -f "+file, 3, "another cluster publishes to topic", "nothing was changed")
	staging.want("east", "link apply --no-kafka-check -f "+file, 0)
	staging.want("east", "kv set t0 staging s v", 0)
	testenv.Must(t, p.Await(t.Context(), func() error { // until its generation counts as foreign without the source's word
		theirs, err := staging.Control(east).Link(t.Context(), "t0")
		if err == nil && time.Since(theirs.Changed) < 10*time.Second {
			err = errors.New("not yet")
		}
		return err
	}))
	p.want("east", "kv set t0 production s v", 0)
	p.await("west", "kv get t0 production s", 0)
	p.await("west", "site status", 0)

	p.node(east).Kill()
	staging.want("east", "kv set t0 late s v", 0)
	p.want("west", "site failover --yes", 0, "nothing")
	p.await("west", "link undelete t0 --dry-run", 0, "still watching", "no saved rows")
	p.want("west", "kv count t0", 0, "1")
}
