package cli_test

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

const (
	twoClusters = `clusters: [{name: paris, id: 1, meta: ["10.1.0.1:34601"]}, {name: rome, id: 2, meta: ["10.2.0.1:34601"]}]
kafka: [{name: k, brokers: ["k:1"]}, {name: other, brokers: ["o:1"]}]
`
	pairEntry = twoClusters + "pairs: [{name: eu, from: paris, to: rome, kafka: k}]"
	applyBoth = "apply -f FILE --all --no-kafka-check"
)

type twoFakes = clitest.Linked

func pairable(t *testing.T) *twoFakes {
	t.Setenv("PEGASUS_CLIENT_CONTEXTS_FILE", filepath.Join(t.TempDir(), "contexts.yaml"))
	l := clitest.NewLinked(t, pairEntry)
	l.Paris.ClusterInfo.Name, l.Paris.ClusterInfo.ClusterVersion, l.Rome.ClusterInfo.ClusterVersion = "paris", metaapi.Version4, metaapi.Version4
	for _, context := range []string{"paris --meta 10.1.0.1:34601", "rome --meta 10.2.0.1:34601", "eu --sites paris,rome --use"} {
		l.Run("context set "+context, app.ExitOK)
	}
	return l
}

// inStep gives both clusters a pair that excludes their table.
func inStep(l *twoFakes, owner string) *twoFakes {
	at := func(site, remote string) *admin.Pair {
		return &admin.Pair{PairPart: admin.PairPart{Name: "eu", Site: site, Remote: remote, Exclude: []string{"users"}}, Owner: owner, InStep: true,
			Tables: []admin.PairTable{{Name: "t"}}}
	}
	l.Paris.Paired, l.Paris.RemoteList = at("paris", "rome"), []admin.Remote{{Name: "rome", ID: 2, Meta: []string{"10.2.0.1:34601"}}}
	l.Rome.Paired, l.Rome.RemoteList = at("rome", "paris"), []admin.Remote{{Name: "paris", ID: 1, Meta: []string{"10.1.0.1:34601"}}}
	return l
}

func singleLink(keys string) func(*twoFakes) {
	return func(l *twoFakes) {
		l.Write(twoClusters + "links: [{name: old, table: users, topic: mine, " + keys + "}]")
		l.Want("paris", applyBoth, app.ExitOK)
		l.Write(pairEntry)
		l.Paris.Calls, l.Rome.Calls = nil, nil
	}
}

var shopToken = access.Token{SHA256: access.Hash("secret"), Principal: "shop"}

func TestPairPlanRefuses(t *testing.T) {
	for want, plant := range map[string]func(*twoFakes){
		"needs cluster version 4": func(l *twoFakes) { l.Rome.ClusterInfo.ClusterVersion = metaapi.Version3 },
		"the same mode": func(l *twoFakes) {
			l.Rome.Probes["n"] = admin.NodeStatus{Security: &admin.NodeSecurity{Mode: "enforce"}}
		},
		"is log here and enforce": func(l *twoFakes) {
			l.Paris.Probes["n"] = admin.NodeStatus{Security: &admin.NodeSecurity{Mode: "log"}}
			l.Rome.Probes["n"] = admin.NodeStatus{Security: &admin.NodeSecurity{Mode: "enforce"}}
		},
		"only rome would accept writes to table users": func(l *twoFakes) {
			singleLink("from: rome, to: paris, kafka: k, direction: both")(l)
			inStep(l, "paris").Paris.Paired.ActiveActive = true
		},
		"users has rows here":    func(l *twoFakes) { l.Rome.Rows = []client.Row{{HashKey: []byte("a"), Value: []byte("v")}} },
		"grant ops --role admin": func(l *twoFakes) { l.Rome.Access.Grants = []access.Grant{{Principal: "ops", Role: access.Admin}} },
		"token revoke " + shopToken.ID() + " --meta 10.1.0.1": func(l *twoFakes) {
			l.Paris.Access.Tokens = []access.Token{shopToken}
			clitest.Answer(l.Rome, admin.PolicyRoute, func(routes.Request, routes.None) (access.Policy, error) {
				return access.Policy{RevokedTokens: []string{shopToken.ID()}}, nil
			})
		},
		"has hash_key_prefixes": singleLink("from: paris, to: rome, kafka: k, hash_key_prefixes: [a]"),
		"uses Kafka other":      singleLink("from: paris, to: rome, kafka: other"),
		"its direction is both": singleLink("from: paris, to: rome, kafka: k, direction: both"),
		"name rome first":       singleLink("from: rome, to: paris, kafka: k, direction: standby"),
		"pegasus site failover": func(l *twoFakes) { inStep(l, "paris").Paris.Paired = nil },
		"has tables of its own": func(l *twoFakes) { inStep(l, "rome").Paris.Paired = nil },
	} {
		l := pairable(t)
		plant(l)
		if l.Want("paris", applyBoth, app.ExitPrecondition, want); len(l.Paris.Calls)+len(l.Rome.Calls) > 0 {
			t.Errorf("%s: changed %v and %v", want, l.Paris.Calls, l.Rome.Calls)
		}
	}
}

func TestPairKeepsLinksAndTokens(t *testing.T) {
	l := pairable(t)
	singleLink("from: paris, to: rome, kafka: k, direction: standby")(l)
	before := l.Rome.LinkList[0]
	l.Rome.Access.Tokens, l.Rome.TableList[0].Envs["default_ttl"] = []access.Token{shopToken}, "5"
	l.Want("paris", applyBoth, app.ExitOK, shopToken.ID(), "default_ttl: 5 -> 60")
	if k := l.Rome.LinkList[0]; k.Group != "eu" || k.Stream.Name != before.Stream.Name || string(k.Inbound.Config) != string(before.Inbound.Config) {
		t.Errorf("adopted as %s", k.Spec)
	}
	if !slices.Contains(l.Paris.Access.Tokens, shopToken) || !strings.Contains(l.Paris.Calls[0], "policy") {
		t.Errorf("the writer must get the token before the pair: %v", l.Paris.Calls)
	}
}

func TestPairStatusNeedsEvidence(t *testing.T) {
	inStep(pairable(t), "paris").Run("site status", app.ExitOK, "changed at paris", "now: yes")
	for want, plant := range map[string]func(*twoFakes){
		"has no table":        func(l *twoFakes) { l.Paris.Paired.Tables = nil },
		"still exchanging":    func(l *twoFakes) { l.Rome.Paired.InStep = false },
		"is not in pair eu":   func(l *twoFakes) { l.Rome.Paired = nil },
		"no route":            func(l *twoFakes) { l.Rome.Paired.Unheard = "no route" },
		"2 revocations":       func(l *twoFakes) { l.Rome.Paired.PendingRevocations = 2 },
		"pending: drop table": func(l *twoFakes) { l.Paris.Paired.Pending = []admin.CatalogChange{{What: "drop table t"}} },
		"t is unprotected":    func(l *twoFakes) { l.Paris.Paired.Tables = []admin.PairTable{{Name: "t", Unprotected: "no copy"}} },
		"feed f is paused": func(l *twoFakes) {
			l.Rome.FeedList = []admin.Feed{{FeedPart: admin.FeedPart{Name: "f", Table: "t"}, Paused: "x"}}
		},
		"schedule n fails": func(l *twoFakes) {
			clitest.Answer(l.Rome, admin.SchedulesView, func(routes.Request, routes.None) (admin.ScheduleList[admin.Schedule], error) {
				return admin.ScheduleList[admin.Schedule]{Schedules: []admin.Schedule{{Name: "n", LastJob: "r1"}}}, nil
			})
		},
	} {
		l := inStep(pairable(t), "paris")
		plant(l)
		l.Run("site status", app.ExitUnhealthy, want)
	}
}

func TestPendingRevocationHasItsOwnStatus(t *testing.T) {
	for _, line := range []string{
		"security revoke shop --all", "security revoke shop --serial 0123456789abcdef", "security token revoke " + shopToken.ID(),
		"table env set users " + access.AllowedUsersEnv + "=ops",
	} {
		for pending, code := range []int{app.ExitOK, app.ExitPending} {
			l := inStep(pairable(t), "paris")
			l.Paris.Access.Tokens, l.Paris.Paired.PendingRevocations = []access.Token{shopToken}, pending
			l.Run(line+" --dry-run", app.ExitOK)
			l.Run(line, code, "done")
		}
	}
}

func TestContextOfAPairAddressesTheOwner(t *testing.T) {
	l := inStep(pairable(t), "rome")
	l.Run("table env set users default_ttl=1", app.ExitOK, "site rome")
	l.Down["10.2.0.1:34601"] = true
	if l.Run("table drop users --yes", app.ExitFailed); len(l.Paris.Calls) != 0 || len(l.Rome.Calls) != 1 {
		t.Errorf("paris got %v, and rome %v", l.Paris.Calls, l.Rome.Calls)
	}
	l.Run("security token ls", app.ExitOK)
	l.Run("site unpair --yes", app.ExitPrecondition, "--risk-two-writers")
	l.Paris.Paired.PendingRevocations = 2
	l.Run("site unpair --yes --risk-two-writers", app.ExitOK, "end pair eu at paris,", "rome has not confirmed 2 revocations")
}

func TestUnpairAtAReplacedSiteMakesNoSecondWriter(t *testing.T) {
	const unpair = "site unpair --yes --context paris"
	left := func(failover *admin.OpenFailover, next *admin.Pair) func(*twoFakes) {
		return func(l *twoFakes) {
			l.Rome.Paired, l.Rome.RemovedList = next, []admin.RemovedLink{{Table: "t", Remote: "paris", Failover: failover}}
		}
	}
	withLink := func(readOnly string) *twoFakes {
		l := inStep(pairable(t), "paris")
		l.Paris.LinkList = []admin.Link{{LinkPart: admin.LinkPart{Name: "t", Table: "t", Remote: "rome", ReadOnly: readOnly}, Pair: "eu"}}
		return l
	}
	for want, plant := range map[string]func(*twoFakes){
		"has taken over":              left(new(admin.OpenFailover), nil),
		"is now paired with oslo":     left(nil, &admin.Pair{PairPart: admin.PairPart{Site: "rome", Remote: "oslo"}}),
		"and accepts writes":          left(nil, nil),
		"another cluster named paris": func(l *twoFakes) { l.Rome.RemoteList[0].Meta = []string{"10.3.0.1:34601"} },
	} {
		l := withLink("")
		plant(l)
		if l.Run(unpair, app.ExitPrecondition, want, "TWO WRITERS"); len(l.Paris.Calls) > 0 {
			t.Errorf("%s: changed %v", want, l.Paris.Calls)
		}
		if l.Run(unpair+" --risk-two-writers", app.ExitOK, want, "end pair eu at paris,"); len(l.Rome.Calls) > 0 {
			t.Errorf("%s: changed %v at the other site", want, l.Rome.Calls)
		}
	}
	interrupted := withLink("a standby")
	left(nil, nil)(interrupted)
	interrupted.Run(unpair, app.ExitOK, "end pair eu at paris,")
}

func TestFeedsFileFollowsTheCatalog(t *testing.T) {
	const file = `clusters: [{name: paris, id: 1, meta: ["10.1.0.1:34601"]}]
kafka: [{name: k, brokers: ["k:1"]}]
feeds: [{name: f, table: users, from: paris, kafka: k}]`
	for _, at := range []string{"paris", "rome"} {
		l := inStep(pairable(t), "rome")
		for _, c := range []*clitest.Fake{l.Paris, l.Rome} {
			c.Paired.First, c.Paired.Exclude = "paris", nil
		}
		got := ""
		for _, c := range []*clitest.Fake{l.Paris, l.Rome} {
			clitest.Answer(c, admin.PutLinksRoute, func(_ routes.Request, set admin.LinkSet) (answer admin.ChangeList, _ error) {
				for _, f := range set.Feeds {
					answer.Changes = append(answer.Changes, admin.LinkChange{Kind: "feed", Name: f.Name, Action: "add"})
					if !set.DryRun {
						got += c.ClusterInfo.Name + " gets " + f.Stream.Carries
					}
				}
				return answer, nil
			})
		}
		l.Write(file)
		if l.Want(at, "apply -f FILE --no-kafka-check", app.ExitOK); !strings.HasPrefix(got, "rome gets kafka: k, topic: pegasus.feed.f.rome,") {
			t.Errorf("at %s: %q", at, got)
		}
	}
}

func TestFailoverLeavesOutUnprotectedTables(t *testing.T) {
	l := inStep(pairable(t), "paris")
	for _, name := range []string{"new", "dropped"} {
		l.Rome.LinkList = append(l.Rome.LinkList, admin.Link{
			LinkPart: admin.LinkPart{Name: name, Table: name, Remote: "paris"}, Pair: "eu", Joining: true, Dropping: name == "dropped",
		})
	}
	l.Down["10.1.0.1:34601"] = true
	l.Run("site failover --yes", app.ExitPrecondition, "site rome", "left out: new.", "no protected table")
	l.Run("site failover --yes --link dropped", app.ExitPrecondition, "table recall")
}

func TestFailbackSaysWhatItWaitsFor(t *testing.T) {
	l := inStep(pairable(t), "rome")
	l.Paris.Paired.Owner = "paris"
	l.Rome.LinkList = []admin.Link{{LinkPart: admin.LinkPart{Name: "t", Table: "t", Remote: "paris"}, Pair: "eu", GivenUp: "paris is lost"}}
	l.Run("site failback --yes --context rome", app.ExitFailed, "waiting: cluster paris does not follow the catalog of rome yet")

	l.Rome.Paired.Terms = "changed while paris was lost"
	for _, at := range []string{"paris", "rome"} {
		l.Run("site failback --yes --context "+at, app.ExitFailed, "different settings", "pegasus site pair rome paris")
	}
}

func TestRevokingAllCoversWhatOnlyTheOtherSiteKnows(t *testing.T) {
	l := inStep(pairable(t), "paris")
	var got access.Change
	clitest.Answer(l.Paris, admin.ChangePolicyRoute, func(_ routes.Request, c access.Change) (admin.PolicyRevision, error) {
		got = c
		return admin.PolicyRevision{}, nil
	})
	l.Run("security revoke eve --all", app.ExitPrecondition, "has no grants")
	l.Paris.Paired.InStep, l.Paris.Paired.PendingRevocations = false, 1
	if l.Run("security revoke eve --all", app.ExitPending); !slices.Equal(got.RevokePrincipals, []string{"eve"}) || !slices.Equal(got.Unlist, []string{"eve"}) {
		t.Errorf("sent %+v", got)
	}
}

func TestPairRefusesASiteThatItsWitnessDoesNotKnow(t *testing.T) {
	l := pairable(t)
	l.Rome.ClusterInfo.Metas = slices.Clone(l.Paris.ClusterInfo.Metas[:1])
	l.Rome.ClusterInfo.Metas[0].Client = "10.2.0.1:34601"
	l.Run("site pair paris rome --kafka k:1 --dry-run", app.ExitOK)
	l.Rome.LinkProblems = []admin.LinkProblem{{Code: errcode.NotJoined, What: "it has not joined"}}
	l.Run("site pair paris rome --kafka k:1 --dry-run", app.ExitPrecondition, "it has not joined")
}

func TestRevokingAllNeedsToKnowOfThePair(t *testing.T) {
	l, reads := inStep(pairable(t), "paris"), 0
	l.Paris.Access.Grants = append(l.Paris.Access.Grants, access.Grant{Principal: "eve", Role: access.Monitor})
	clitest.Answer(l.Paris, admin.PairRoute, func(routes.Request, routes.None) (admin.PairAnswer, error) {
		if reads++; reads == 2 { // the first has found the owner
			return admin.PairAnswer{}, errors.New("the connection was reset")
		}
		return admin.PairAnswer{Pair: l.Paris.Paired}, nil
	})
	l.Run("security revoke eve --all", app.ExitFailed, "nothing was revoked", "the connection was reset")
}

// Both clusters have a node 1, so a command that is silent about its cluster can remove the wrong one.
func TestCommandsAboutNodesNameTheirSite(t *testing.T) {
	l := inStep(pairable(t), "rome")
	for _, command := range []string{"node ls", "cluster member ls"} {
		if stdout := l.Run(command, app.ExitOK, "addressing site paris, the first", "--context rome"); strings.Contains(stdout, "addressing") {
			t.Errorf("%s: scripts would read the notice: %s", command, stdout)
		}
	}
}
