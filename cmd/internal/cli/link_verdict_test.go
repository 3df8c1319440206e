package cli_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/cluster"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/link"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/rules/retention"
	"github.com/pegasuskv/pegasus/internal/services/linker/readiness"
	"github.com/pegasuskv/pegasus/internal/services/protection"
	"github.com/pegasuskv/pegasus/internal/services/protection/overview"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// topology is the clusters a, b and c. The commands run at a, and ask about its link ab.
type topology struct{ clitest.Sites }

func sideIn(state string) *admin.LinkSide {
	return &admin.LinkSide{State: state, States: map[string]int{state: 1}, LagMS: 500, Reached: time.Now(), Worst: &admin.LinkReport{State: state}}
}

func newTopology(a, b admin.SiteRole) topology {
	x := topology{clitest.NewSites("a", "b", "c")}
	x.link("ab", "users", a, b)
	return x
}

// link adds a standby link between the clusters that its name begins with.
func (x topology) link(name, table string, roles ...admin.SiteRole) {
	for i, role := range roles {
		here, remote, peer := x.Sites[name[i:i+1]], x.Sites[name[1-i:2-i]].ClusterInfo, roles[1-i]
		k := admin.Link{
			LinkPart: admin.LinkPart{
				Name: name, Table: table, Remote: remote.Name, Stream: &admin.LinkStream{}, Inbound: &admin.LinkInbound{}, ReadOnly: []string{"", "a standby"}[i],
			},
			TableID: map[string]int32{"users": 2}[table], RemoteID: remote.ID, Out: sideIn(admin.LinkRunning), In: sideIn(admin.LinkRunning),
			TableRole: &admin.TableRole{Role: role, Peer: peer}, AwaitsFailback: role == admin.RoleAwaitsFailback,
		}
		if role == admin.RolePromoting || role == admin.RoleWriter && peer == admin.RoleAwaitsFailback {
			k.GivenUp = "lost"
		}
		here.LinkList = append(here.LinkList, k)
	}
}

// ab returns the two ends of that link.
func (x topology) ab() (a, b *admin.Link) {
	return &x.Sites["a"].LinkList[0], &x.Sites["b"].LinkList[0]
}

// unscheduled is a cluster without backups.
type unscheduled struct{ *clitest.Fake }

func (unscheduled) Schedules(context.Context) ([]admin.Schedule, error) { return nil, nil }

// protection is what the control plane of a would answer.
func (x topology) protection(t *testing.T) admin.Protection {
	never := func() map[string]time.Time { return nil }
	m := protection.New(protection.Options{
		Control: func() protection.Control { return unscheduled{x.Sites["a"]} }, BackupFolders: never, Verified: never, Notes: noFolders{},
		Dial: func(r admin.Remote) (protection.Peer, error) { return x.At(r.Meta) },
	})
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	running.Go(func() { m.Run(ctx) })
	p, err := m.Protection(ctx)
	testenv.Must(t, err)
	return p
}

// verdicts runs link status, link why, site status, cluster health and cluster protection. codes are
// those that site status shows.
func (x topology) verdicts(t *testing.T) (verdicts, codes string) {
	run := func(group func(*app.App) *cobra.Command, line string, into any) int {
		got := x.Run("a", group, line+" -o json")
		if err := json.Unmarshal([]byte(got.Stdout), into); err != nil {
			t.Fatalf("%s: %+v", line, got)
		}
		return got.Code
	}
	var site readiness.Report
	var health admin.Health
	var p admin.Protection
	x.Sites["a"].Protections = []admin.Protection{x.protection(t)}
	status, why := run(link.Command, "link status ab", new(any)), run(link.Command, "link why ab", new(any))
	if (run(siteCommand, "site status --peer b --ignore schedules", &site) == app.ExitOK) != (site.TakeOver == readiness.Yes) ||
		(run(cluster.Command, "cluster health", &health) == app.ExitOK) != health.Healthy ||
		(run(cluster.Command, "cluster protection", &p) == app.ExitOK) != (p.Tables[0].Status == admin.Protected) {
		t.Errorf("an exit status contradicts its output: %+v, %+v, %+v", site, health, p)
	}
	var overall struct{ Answers []overview.Answer }
	code := run(func(a *app.App) *cobra.Command { return cluster.StatusCommand(a, link.StandbyFlags) }, "status --ignore schedules", &overall)
	answers := map[string]overview.Answer{}
	for _, a := range slices.Backward(overall.Answers) { // the first standby is b
		answers[a.Topic] = a
	}
	if now, loss, standby := answers["now"], answers["site loss"], answers["standby"]; now.Fails() == health.Healthy ||
		loss.Fails() == (p.Tables[0].Status == admin.Protected) || standby.Fails() == (site.TakeOver == readiness.Yes) ||
		code == app.ExitOK && slices.ContainsFunc(overall.Answers, overview.Answer.Fails) {
		t.Errorf("pegasus status contradicts the other commands: %+v", overall)
	}
	healthy := "healthy"
	if !health.Healthy {
		healthy = "unhealthy"
	} else if len(health.Warnings) > 0 {
		healthy = "warns"
	}
	var all []string
	for _, k := range site.Links {
		all = append(all, k.Codes...)
	}
	slices.Sort(all)
	return fmt.Sprintf("%d %d %s %s %s", status, why, site.TakeOver, healthy, p.Tables[0].Status), strings.Join(slices.Compact(all), ",")
}

//suite:norace
func TestEveryStateAndPairOfRoles(t *testing.T) {
	testenv.Slow(t)
	roles := []admin.SiteRole{
		admin.RoleWriter, admin.RoleStandby, admin.RolePromoting, admin.RoleDraining, admin.RoleRedirecting, admin.RoleAwaitsFailback,
	}
	ofPublishers := []string{"waiting", "failing", "catching-up", "backfilling", "stopped"}
	got := "# The roles here and at the peer. Below them: the exit statuses of link status and link why, the verdicts of\n" +
		"# site status, cluster health and cluster protection, and the states of both ends that lead to them.\n"
	for _, here := range roles {
		for _, there := range roles {
			states := map[string][]string{}
			for _, state := range append(slices.Sorted(maps.Keys(linkverdict.States)), "of-a-newer-release") {
				x := newTopology(here, there)
				if a, b := x.ab(); slices.Contains(ofPublishers, state) {
					a.Out, b.Out = sideIn(state), sideIn(state)
				} else {
					a.In, b.In = sideIn(state), sideIn(state)
				}
				verdicts, _ := x.verdicts(t)
				states[verdicts] = append(states[verdicts], state)
				oneWriter := (here == admin.RoleWriter) != (there == admin.RoleWriter)
				if strings.Contains(verdicts, readiness.Yes) && (!oneWriter || state != admin.LinkRunning) {
					t.Errorf("%s and %s, %s: %s", here, there, state, verdicts)
				}
			}
			got += fmt.Sprintf("\n%s, %s\n", here, there)
			for _, verdicts := range slices.Sorted(maps.Keys(states)) {
				got += fmt.Sprintf("  %-36s %s\n", verdicts, strings.Join(states[verdicts], " "))
			}
		}
	}
	const golden = "testdata/verdicts.txt"
	if *update {
		testenv.Must(t, os.WriteFile(golden, []byte(got), 0o644))
	}
	if want, err := os.ReadFile(golden); err != nil || string(want) != got {
		t.Errorf("the verdicts differ from %s (%v): run this test with -update, and review git diff", golden, err)
	}
}

//suite:norace
func TestVerdictsOnSetUps(t *testing.T) {
	const writer, standby, green = admin.RoleWriter, admin.RoleStandby, "0 0 yes healthy protected"
	mesh := func(x topology, a, b *admin.Link, third admin.SiteRole) {
		x.link("ca", "users", third, a.SiteRole())
		x.link("cb", "users", third, b.SiteRole())
	}
	witness := &admin.LinkWitness{Name: "w", ID: "w"}
	for name, c := range map[string]struct {
		a, b  admin.SiteRole
		plant func(x topology, a, b *admin.Link)
		want  string
	}{
		"one writer":    {writer, standby, nil, green},
		"two writers":   {writer, writer, nil, "10 10 no unhealthy at-risk two-writers"},
		"no writer":     {standby, standby, nil, "10 10 no unhealthy at-risk no-writer"},
		"failed over":   {writer, admin.RoleAwaitsFailback, nil, "0 10 no warns at-risk failed-over"},
		"active-active": {writer, writer, func(_ topology, a, b *admin.Link) { a.Spec, b.ReadOnly = []byte(`{"direction":"both"}`), "" }, green},
		"a clock 48 hours ahead": {writer, standby, func(_ topology, a, _ *admin.Link) {
			a.ClockAheadMS, a.ClockRefused = (48 * time.Hour).Milliseconds(), true
		}, "10 10 no warns at-risk clock-ahead"},
		"no write lease": {writer, standby, func(_ topology, a, _ *admin.Link) { a.Role = &admin.Role{Serving: true} }, "10 10 partly unhealthy at-risk lease-lapsed"},
		"a dead witness": {standby, writer, func(_ topology, a, _ *admin.Link) {
			a.Automatic = &admin.Automatic{State: admin.AutoNotReady, Unconfirmable: "it cannot be asked"}
		}, "0 0 no warns protected not-automatic"},
		"one link lacks the witness": {writer, standby, func(x topology, a, b *admin.Link) {
			a.Witness, b.Witness = witness, witness
			x.link("ab2", "carts", writer, standby)
		}, "0 0 partly warns protected witness-missing"},
		"writers at different sites": {writer, standby, func(x topology, _, _ *admin.Link) {
			x.link("ab2", "carts", standby, writer)
		}, "0 0 partly healthy protected writers-apart"},
		"two writers before an upgrade": {standby, writer, func(_ topology, a, _ *admin.Link) {
			a.TableRole.TwoWritersUntil = time.Unix(1, 0)
		}, "0 0 partly warns unknown had-two-writers"},
		"an older peer has yet to resync": {writer, standby, func(_ topology, a, _ *admin.Link) {
			a.TableRole.PeerResync = "a failback"
		}, "0 0 unknown warns unknown unreconciled"},
		"a copy may be ahead": {writer, standby, func(_ topology, a, _ *admin.Link) {
			a.TableRole.Unresolved = &admin.Unresolved{Why: "a failback", There: true}
		}, "0 0 unknown warns unknown unreconciled"},
		"a failover would be refused": {writer, standby, func(_ topology, _, b *admin.Link) {
			b.TableRole.Risk = "c may take over too"
		}, "0 0 partly healthy protected failover-risky"},
		"the peer lacks the link":      {writer, standby, func(x topology, _, _ *admin.Link) { x.Sites["b"].LinkList = nil }, "0 10 no healthy unknown link-missing"},
		"two standbys of a third site": {standby, standby, func(x topology, a, b *admin.Link) { mesh(x, a, b, writer) }, green},
		"a standby that its writer does not reach": {standby, standby, func(x topology, a, b *admin.Link) {
			mesh(x, a, b, writer)
			x.Sites["a"].LinkList[1].In = sideIn("gap")
		}, "0 0 no warns at-risk writer-link"},
		"three standbys":          {standby, standby, func(x topology, a, b *admin.Link) { mesh(x, a, b, standby) }, "10 10 no unhealthy at-risk no-writer"},
		"a third site writes too": {writer, standby, func(x topology, a, b *admin.Link) { mesh(x, a, b, writer) }, "10 10 no unhealthy at-risk two-writers"},
		"a third site is silent": {writer, standby, func(x topology, a, b *admin.Link) {
			mesh(x, a, b, "")
			delete(x.Sites, "c")
		}, "0 0 unknown healthy at-risk writer-unknown"},
		"a standby and its writer feed a copy": {standby, standby, func(x topology, a, b *admin.Link) {
			a.Inbound, a.In, b.Stream, b.Out = nil, nil, nil, nil
			mesh(x, a, b, writer)
		}, green},
		"only a standby feeds the copy": {standby, standby, func(x topology, a, b *admin.Link) {
			a.Inbound, a.In, b.Stream, b.Out = nil, nil, nil, nil
			x.link("ca", "users", writer, standby)
		}, "0 0 no healthy protected not-fed-by-writer"},
		"the writer is behind the peer": {standby, standby, func(x topology, a, _ *admin.Link) {
			a.TableRole.PeerThirdSite = true
			x.link("cb", "users", writer, standby)
		}, "0 0 no healthy protected not-fed-by-writer"},
		"a one-way link that has failed over": {writer, admin.RoleAwaitsFailback, func(_ topology, a, b *admin.Link) {
			a.Stream, a.Out, b.Inbound, b.In = nil, nil, nil, nil
		}, "0 10 no warns unprotected failed-over"},
		"no write lease from a third site": {writer, standby, func(x topology, a, b *admin.Link) {
			mesh(x, a, b, standby)
			x.Sites["a"].LinkList[1].Role = &admin.Role{Serving: true}
		}, "10 10 partly unhealthy at-risk lease-lapsed"},
		"a third site would refuse the failover": {writer, standby, func(_ topology, _, b *admin.Link) {
			b.TableRole.Obstacle = "c does not answer"
		}, "0 0 partly healthy protected failover-blocked"},
		"an older release": {writer, standby, func(_ topology, a, b *admin.Link) { a.TableRole, b.TableRole = nil, nil }, green},
		"an older standby with a third site": {writer, standby, func(x topology, a, b *admin.Link) {
			a.TableRole.Peer, b.TableRole = writer, nil // by Listed.Rivals
			x.link("bc", "users", standby, standby)
			x.Sites["b"].LinkList[1].TableRole = nil
		}, "10 10 no unhealthy at-risk two-writers"},
	} {
		x := newTopology(c.a, c.b)
		if a, b := x.ab(); c.plant != nil {
			c.plant(x, a, b)
		}
		if verdicts, codes := x.verdicts(t); strings.TrimSpace(verdicts+" "+codes) != c.want {
			t.Errorf("%s: %s %s, want %s", name, verdicts, codes, c.want)
		}
	}
}

func (x topology) siteStatus(t *testing.T, at, peer string) (r readiness.Report) {
	got := x.Run(at, siteCommand, "site status --ignore schedules -o json --peer "+peer)
	testenv.Must(t, json.Unmarshal([]byte(got.Stdout), &r))
	return r
}

func TestWriterAfterAOneWayFailover(t *testing.T) {
	for at, peer := range map[string]string{"a": "b", "b": "a"} {
		x := newTopology(admin.RoleAwaitsFailback, admin.RoleWriter)
		a, b := x.ab()
		a.Inbound, a.In, b.Stream, b.Out = nil, nil, nil, nil
		for range 2 { // the second time without the peer's end
			if r := x.siteStatus(t, at, peer); len(r.Links) != 1 || r.Links[0].Writer != "b" || r.Links[0].Standby != "a" {
				t.Errorf("at %s: %+v", at, r.Links)
			}
			x.Sites[peer].LinkList = nil
		}
	}
}

func TestTwoWritersGetOneSwitchover(t *testing.T) {
	for lapsed, want := range map[string]string{"a": "b", "b": "a", "ab": "a"} {
		x := newTopology(admin.RoleWriter, admin.RoleWriter)
		for _, name := range lapsed {
			x.Sites[string(name)].LinkList[0].Role = &admin.Role{Serving: true}
		}
		out := x.Run("a", link.Command, "link why ab").Stdout + x.Run("b", link.Command, "link status ab").Stdout
		if got := slices.Compact(regexp.MustCompile(`--to \w+`).FindAllString(out, -1)); !slices.Equal(got, []string{"--to " + want}) {
			t.Errorf("without a lease at %s: %q", lapsed, got)
		}
	}
}

func TestSiteStatusComparesConfiguredAdmins(t *testing.T) {
	for admins, want := range map[[2]string]string{
		{"root", "root"}:     readiness.Yes,
		{"root", "root eve"}: readiness.Partly,
		{"root eve", "root"}: readiness.Partly,
		{"root ann", "root"}: readiness.Yes, // by a grant
	} {
		x := newTopology(admin.RoleWriter, admin.RoleStandby)
		for i, f := range []*clitest.Fake{x.Sites["a"], x.Sites["b"]} {
			f.Access.Grants = []access.Grant{{Principal: "ann", Role: access.Admin}}
			f.Probes = map[string]admin.NodeStatus{f.NodeList[0].Addr: {Security: &admin.NodeSecurity{Mode: "enforce", Admins: strings.Fields(admins[i])}}}
		}
		if r := x.siteStatus(t, "a", "b"); r.TakeOver != want {
			t.Errorf("%q: %+v", admins, r)
		}
	}
}

func wantText(t *testing.T, got string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, got)
		}
	}
}

// b has taken over from a and is lost. a has returned, and knows of nothing.
func TestFormerWriterDoesNotHideTheLossOfItsSuccessor(t *testing.T) {
	x := newTopology(admin.RoleWriter, "")
	x.link("ac", "users", admin.RoleWriter, admin.RoleStandby)
	x.link("bc", "users", "", admin.RoleStandby)
	x.Sites["c"].LinkList[0].TableRole.Follows = "b"
	sites := []*linkverdict.Site{{Name: "a", Links: x.Sites["a"].LinkList}, {Name: "b", Err: admin.ErrUnreachable}}
	for _, d := range linkverdict.Judge(&linkverdict.Site{Name: "c", Links: x.Sites["c"].LinkList}, sites, nil) {
		if !d.ToStandby() {
			continue
		}
		if d.Writer() != "b" || d.Near.Name == "bc" && d.TakeOver() != linkverdict.Partly {
			t.Errorf("%s: the writer is %s: %+v", d.Near.Name, d.Writer(), d.Findings)
		}
		wantText(t, d.Findings[0].Summary, "pegasus site failover --peer b --dry-run")
	}
}

func TestFencedWriterIsNotSaidToAcceptWrites(t *testing.T) {
	x := newTopology(admin.RoleWriter, admin.RoleWriter)
	x.Sites["b"].LinkList[0].Role = &admin.Role{Serving: true}
	wantText(t, fmt.Sprint(x.siteStatus(t, "a", "b")), "but the strict fence rejects writes at b")
}

func TestWritersGatherAtTheSourceOfAOneWayLink(t *testing.T) {
	x := newTopology(admin.RoleWriter, admin.RoleStandby)
	x.link("ab2", "carts", admin.RoleStandby, admin.RoleWriter)
	a, b := x.ab()
	a.Inbound, a.In, b.Stream, b.Out = nil, nil, nil, nil
	for at, peer := range map[string]string{"a": "b", "b": "a"} {
		wantText(t, fmt.Sprint(x.siteStatus(t, at, peer)), "site switch --to a --peer "+peer)
	}
}

func TestUnfinishedBacklogJobIsMentioned(t *testing.T) {
	x := newTopology(admin.RoleWriter, admin.RoleAwaitsFailback)
	x.Sites["a"].JobList = []admin.Job{{ID: "j", Kind: "save-backlog", State: "saving", Retry: "no broker", Spec: []byte(`{"link":"ab"}`)}}
	wantText(t, x.Run("a", link.Command, "link rm ab --dry-run").Stderr, "job j reads the topic of link ab once more")
	wantText(t, x.Run("a", cluster.Command, "cluster health").Stdout, "link ab: its save-backlog job is stuck")
}

type noFolders struct{ protection.Notes }

func (noFolders) FolderNotes() (retention.Notes, bool) { return retention.Notes{}, true }

func siteCommand(a *app.App) *cobra.Command { return link.SiteCommand(a, nil) }
