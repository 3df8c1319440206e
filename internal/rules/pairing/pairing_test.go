package pairing

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

// test/topologies/pairs has the histories of two clusters. These are the cases that it leaves out.

func owner(tables ...string) *Site {
	s := &Site{ClusterID: 1, RemoteID: 2, Tables: map[int32]*Table{}, State: (&State{
		PairPart: admin.PairPart{Site: "paris", Remote: "rome", Exclude: []string{"tmp*"}}, CatalogState: admin.CatalogState{Owner: "paris", Term: 1},
	}).Clone()}
	for i, name := range tables {
		s.Tables[int32(i+1)] = &Table{TableCopy: admin.TableCopy{ID: int32(i + 1), Name: name}}
	}
	s.enrol(s.State)
	return s
}

// Both clusters and all releases must agree on these.
func TestGoldenRights(t *testing.T) {
	got := fmt.Sprintln(grantRight(access.Grant{Principal: "a", Role: access.Read, Table: "t"}), tokenRight(access.Token{SHA256: "00"}),
		certificateRight(access.Certificate{Serial: "1"}), allowedUserRight("k", "a"), accessByGrantRight("k"), principalRight("a"))
	if want := "8737c3e3948ff4844e41a7d3 16ec4d5a33eca21e48e65aa5 89434381ad95d7d777d448eb e1dff1a348c1a3f846cfa933 97f8a29f52e86c72a29967b9 " +
		"a2c7d147c6a8c38700a6836c\n"; got != want {
		t.Errorf("got %s", got)
	}
}

func TestLinkNamesAreDistinctTopics(t *testing.T) {
	long := strings.Repeat("x", 128)
	var got []string
	for _, m := range owner("a.b", "a_b", "a_b:2", "..", "tmp1", long+"1", long+"2").Members {
		got = append(got, m.Link)
	}
	if want := []string{"a.b", "a_b-2", "a_b-2-2", "table", long, long + "-2"}; !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

// applied keeps what a revocation leaves.
type applied struct {
	Cluster
	policy access.Policy
	users  map[int32][]string
}

func (a *applied) SetPolicy(p access.Policy) { a.policy = p }

func (a *applied) EditAllowedUsers(edit func(int32, []string) []string) {
	for id, users := range a.users {
		a.users[id] = edit(id, users)
	}
}

func TestOldRevocationOutlastsManyNewOnes(t *testing.T) {
	token := access.Token{SHA256: access.Hash("stolen"), Principal: "shop"}
	s, far := owner("t"), owner("t")
	s.Policy.Tokens, far.ClusterID = []access.Token{token}, 2
	far.Tables[1].Envs = map[string]string{access.AllowedUsersEnv: "alice,mallory"}
	far.Policy.Revoked = []access.Certificate{{Serial: "1", Principal: "eve"}}
	far.revoke(far.State, tokenRight(token))
	far.revoke(far.State, accessByGrantRight(s.Members[0].Key))
	s.revoke(s.State, allowedUserRight("", "mallory"))
	for i := range keptRevocations + 10 {
		s.revoke(s.State, Hash(i))
	}
	s.LastPeerCatalog = far.Catalog()
	a, next := &applied{users: map[int32][]string{1: nil}}, s.Clone()
	if err := s.Plan()[0].Run(a, next); err != nil || len(a.policy.Tokens) > 0 || len(a.policy.Revoked) != 1 {
		t.Errorf("policy %+v, %v", a.policy, err)
	}
	if !slices.Equal(a.users[1], []string{"alice"}) || len(next.Revocations) != keptRevocations+3 {
		t.Errorf("allowed users %v, and %d records", a.users, len(next.Revocations))
	}
}

func TestAccessOfOneSiteIsNotShared(t *testing.T) {
	own := access.Policy{
		Grants: []access.Grant{{Principal: "oslo", Role: access.LinkPeer, Cluster: "oslo"}, {Principal: "a", Role: access.Read, Table: "tmp1*"}},
		Tokens: []access.Token{{SHA256: access.Hash("own"), Principal: "oslo"}},
	}
	s := owner()
	s.Policy = own
	far := &admin.Catalog{Policy: access.Policy{
		Grants: []access.Grant{{Principal: "x", Role: access.LinkPeer, Cluster: "oslo"}}, Tokens: []access.Token{{SHA256: access.Hash("far"), Principal: "oslo"}},
	}}
	if c, differs := s.policyChange(far); differs || len(s.Catalog().Policy.Grants)+len(s.Catalog().Policy.Tokens) > 0 {
		t.Errorf("it applies %+v, and sends %+v", c, s.Catalog().Policy)
	}
}

func TestScheduleKeepsWhatBelongsToItsSite(t *testing.T) {
	s := owner()
	s.Schedules = map[string]*job.Schedule{"d": {Kind: "backup", Spec: json.RawMessage(`{"to":"here","tables":["old","tmp2"],"keep_last":1}`)}}
	for far, want := range map[string]string{
		`d backup {"to":"there","bytes_per_second":5,"tables":["tmp1","t"]}`: `{"tables":["t","tmp2"],"to":"here"}`,
		`proof rehearsal {"from":"there","schedule":"d"}`:                    `{"from":"here","schedule":"d"}`,
	} {
		f := strings.Fields(far)
		got, err := s.localSchedule(f[0], *shareSchedule(&s.PairPart, &job.Schedule{Kind: f[1], Spec: json.RawMessage(f[2])}))
		if err != nil || string(got.Spec) != want {
			t.Errorf("%s: got %+v, %v", far, got, err)
		}
	}
}

func TestFullCatalogStillTakesRevocationsAndDrops(t *testing.T) {
	s := owner("t")
	s.Config, s.Policy.Grants = encode(strings.Repeat("x", maxStateBytes)), []access.Grant{{Principal: "a", Role: access.Monitor}}
	for name, c := range map[string]struct {
		change func(*Site)
		ok     bool
	}{
		"revoke": {func(a *Site) { a.Policy.Grants = nil }, true},
		"drop":   {func(a *Site) { a.Tables = nil }, true},
		"create": {func(a *Site) { a.Tables = owner("t", "u").Tables }, false},
		"token":  {func(a *Site) { a.Policy.Tokens = []access.Token{{SHA256: "00"}} }, false},
	} {
		after := *s
		c.change(&after)
		if _, err := s.Record(Request{After: &after}); (err == nil) != c.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRevocationReachesADroppedTable(t *testing.T) {
	s, far := owner("t"), owner("t")
	far.revoke(far.State, allowedUserRight(s.Members[0].Key, "mallory"))
	s.State, _ = s.Record(Request{After: owner()})
	s.Tables, s.LastPeerCatalog = nil, far.Catalog()
	a := &applied{users: map[int32][]string{1: {"alice", "mallory"}}}
	if err := s.Plan()[0].Run(a, s.Clone()); err != nil || !slices.Equal(a.users[1], []string{"alice"}) {
		t.Errorf("allowed users %v, %v", a.users, err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %q", err, text)
	}
}

func TestOwnTableNeverDisplacesTheWriters(t *testing.T) {
	writer, standby := owner("t"), owner("t")
	standby.Members[0].ID = 0 // its table t is one that it has recalled
	wantError(t, writer.MayHandOver(standby.Catalog()), "no copy of table t")
	if standby.enrol(standby.State); len(standby.Members) != 1 || standby.Members[0].ID != 0 {
		t.Errorf("after a takeover: %+v", standby.Members)
	}
}

func TestOwnFeedsAndSchedulesAreRespected(t *testing.T) {
	writer, standby := owner("t"), owner("t")
	standby.Owner, standby.Feeds = "rome", map[string]admin.FeedPart{"own": {Name: "own", Table: "t"}}
	writer.LastPeerCatalog = standby.Catalog()
	_, err := writer.Record(Request{After: owner()})
	wantError(t, err, "pegasus link rm own")

	without := *standby
	standby.Schedules = map[string]*job.Schedule{"d": {Kind: "backup", Spec: json.RawMessage(`{"to":"here","keep_last":90}`)}}
	standby.Settings["schedule d"] = admin.CatalogSetting{Value: json.RawMessage(`{"kind":"backup","folder":"to","spec":{"keep_last":2}}`)}
	wantError(t, standby.settingSteps()[0].Run(nil, standby.Clone()), "schedule d of its own")
	if next, err := standby.Record(Request{After: &without, RemovedSchedule: "d"}); err != nil || next != standby.State {
		t.Errorf("removing its own schedule: %v", err)
	}
}

func TestRevokedPrincipalLosesWhatOnlyTheOtherSiteKnew(t *testing.T) {
	s, far := owner("t"), owner("t")
	kept := []access.Grant{{Principal: "alice", Role: access.Admin}, {Principal: "mallory", Role: access.LinkPeer, Cluster: "oslo"}}
	s.Policy = access.Policy{
		Grants: append([]access.Grant{{Principal: "eve", Role: access.Admin}, {Principal: "eve", Role: access.Read, Table: "tmp1"}}, kept...),
		Tokens: []access.Token{{SHA256: "01", Principal: "eve"}, {SHA256: "02", Principal: "mallory"}},
	}
	far.ClusterID = 2
	far.State, _ = far.Record(Request{After: far, RevokedPrincipals: []string{"eve", "mallory"}})
	for i := range keptRevocations {
		far.revoke(far.State, Hash(i))
	}
	s.LastPeerCatalog = far.Catalog()
	a := new(applied)
	if err := s.Plan()[0].Run(a, s.Clone()); err != nil || !slices.Equal(a.policy.Grants, kept) || !slices.Equal(a.policy.Tokens, s.Policy.Tokens[1:]) {
		t.Errorf("policy %+v, %v", a.policy, err)
	}
}

func TestNewLeaderKnowsWhichRevocationsArePending(t *testing.T) {
	s, far := owner(), owner()
	s.revoke(s.State, "old")
	far.ClusterID, far.Revocations = 2, cloneMap(s.Revocations)
	far.revoke(far.State, "theirs")
	for s.LastPeerCatalog = far.Catalog(); len(s.Plan()) > 0; {
		next := s.Clone()
		if err := s.Plan()[0].Run(new(applied), next); err != nil {
			t.Fatal(err)
		}
		s.State = next
	}
	s.LastPeerCatalog = nil
	before := s.Status().PendingRevocations
	if s.revoke(s.State, "new"); before != 0 || s.Status().PendingRevocations != 1 {
		t.Errorf("%d are pending, and %d after one more", before, s.Status().PendingRevocations)
	}
}

func TestRemovedListRevokesOnlyThoseWithoutGrants(t *testing.T) {
	s, after := owner("t"), owner("t")
	s.Tables[1].Envs = map[string]string{access.AllowedUsersEnv: "ops,reader"}
	s.Policy.Grants = []access.Grant{{Principal: "ops", Role: access.Admin}, {Principal: "reader", Role: access.Read, Table: "t"}}
	after.Policy = s.Policy
	next, err := s.Record(Request{After: after})
	if err != nil || len(next.Revocations) != 1 || !strings.Contains(next.Pending[0].What, "take reader off the allowed users") {
		t.Errorf("%+v, %v", next.CatalogState, err)
	}
}

// The clock is right again when the sites meet.
func TestClocksCannotHideALaterRevocation(t *testing.T) {
	g, start := access.Grant{Principal: "eve", Role: access.Admin}, time.Unix(1_800_000_000, 0)
	for _, ahead := range []time.Duration{-time.Hour, 0, 3 * time.Second, time.Hour} {
		s, far := owner(), owner()
		s.Now, far.Now, far.ClusterID = start.Add(ahead), start.Add(time.Minute), 2
		s.revoke(s.State, grantRight(g))
		far.revoke(far.State, grantRight(g))
		s.Policy.Grants, s.LastPeerCatalog, s.Now = []access.Grant{g}, far.Catalog(), start.Add(2*time.Hour)
		a := new(applied)
		if err := s.Plan()[0].Run(a, s.Clone()); err != nil || len(a.policy.Grants) != 0 {
			t.Errorf("a clock that was %s ahead: %v, %v", ahead, a.policy.Grants, err)
		}
	}
}

func TestRollbackIsNoticedAmongManyChanges(t *testing.T) {
	counts := []int{0, 1, maxHistory - 1, maxHistory, 3 * maxHistory}
	revise := func(s *Site, times int) {
		for range times {
			s.Now = s.Now.Add(time.Second)
			s.revise(s.State)
		}
	}
	for _, before := range counts {
		for _, after := range counts {
			s := owner()
			s.Now = time.Unix(1_800_000_000, 0)
			revise(s, 1+before)
			disks := s.Clone()
			revise(s, 1)
			received := s.Revision
			s.State, s.Now = disks, s.Now.Add(time.Minute)
			if revise(s, after); !hasLostRevision(&s.CatalogState, received) {
				t.Errorf("not noticed with %d changes before the copy, and %d after the rollback", before, after)
			}
		}
	}
}

func TestLongOutageIsNoRollback(t *testing.T) {
	s := owner()
	var revisions []int64
	revise := func(times int) {
		for range times {
			s.Now = time.Unix(int64(len(revisions)+1), 0)
			s.revise(s.State)
			revisions = append(revisions, s.Revision)
		}
	}
	for _, confirmed := range []int{5, maxHistory + 10, maxHistory + 25} {
		revise(confirmed + 10 - len(revisions))
		s.History = historySince(&s.CatalogState, revisions[confirmed])
		revise(3)
		if i := slices.IndexFunc(revisions, func(r int64) bool { return hasLostRevision(&s.CatalogState, r) }); i >= 0 || len(s.History) > maxHistory {
			t.Fatalf("revision %d of %d is taken for lost; the history has %d", i, len(revisions), len(s.History))
		}
	}
	if s.History = historySince(&s.CatalogState, revisions[len(revisions)-2]); len(s.History) > 2 || !hasLostRevision(&s.CatalogState, s.Revision-1) {
		t.Error("a foreign revision is not noticed after the outage")
	}
}

func TestRevisionsOfAClockThatWasAheadAreNotRepeated(t *testing.T) {
	s, lost := owner(), owner()
	s.Revision, lost.Revision = 1<<50, 1<<50
	lost.Now, s.Now = time.UnixMilli(1_800_000_000_100), time.UnixMilli(1_800_000_060_200)
	lost.revise(lost.State)
	if s.revise(s.State); !hasLostRevision(&s.CatalogState, lost.Revision) {
		t.Errorf("both have revision %d", s.Revision)
	}
}
