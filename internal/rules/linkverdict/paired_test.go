package linkverdict

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Every text in the package's source that mentions a links file must have a wording for pairs.
func TestPairsAreSentToNoFile(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	texts, forPair := 0, pairOf(t, func(_, _ *admin.Link) {}).at("rome")[0].rewordForPair
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(file, "_test.go") || file == "paired.go" {
			continue
		}
		for _, text := range regexp.MustCompile(`"[^"\n]*(?:links file|the file|FILE)[^"\n]*"`).FindAllString(string(source), -1) {
			texts++
			if got := forPair(text); strings.Contains(got, " file") || strings.Contains(got, "-f FILE") {
				t.Errorf("%s: a pair gets %s", file, got)
			}
		}
	}
	if texts < 5 {
		t.Errorf("only %d texts found", texts)
	}
	if got := forPair("pegasus link apply -f FILE --risk-two-writers --context rome"); got != "pegasus site pair p r --risk-two-writers" {
		t.Error(got)
	}
}

// twoSites is a pair whose writer paris and standby rome have the contexts p and r. Its table was renamed from old to users.
type twoSites struct{ paris, rome *Site }

func pairOf(t *testing.T, plant func(writer, standby *admin.Link)) twoSites {
	t.Helper()
	end := func(remote string, role, peer admin.SiteRole) []admin.Link {
		return []admin.Link{{
			LinkPart: admin.LinkPart{Name: "old", Table: "users", Remote: remote, Stream: &admin.LinkStream{}, Inbound: &admin.LinkInbound{}},
			Pair:     "eu", TableRole: &admin.TableRole{Role: role, Peer: peer}, Out: stateOf(admin.LinkRunning), In: stateOf(admin.LinkRunning),
		}}
	}
	s := twoSites{
		&Site{Name: "paris", Flag: "--context p", Links: end("rome", admin.RoleWriter, admin.RoleStandby)},
		&Site{Name: "rome", Flag: "--context r", Links: end("paris", admin.RoleStandby, admin.RoleWriter)},
	}
	s.rome.Links[0].ReadOnly = "a standby"
	plant(&s.paris.Links[0], &s.rome.Links[0])
	return s
}

func stateOf(state string) *admin.LinkSide {
	return &admin.LinkSide{State: state, States: map[string]int{state: 1}, Worst: &admin.LinkReport{State: state}}
}

func (s twoSites) at(cluster string) []*Direction {
	if cluster == "paris" {
		return Judge(s.paris, []*Site{s.rome}, nil)
	}
	return Judge(s.rome, []*Site{s.paris}, nil)
}

// foreign matches what the users of a pair have never written.
var foreign = regexp.MustCompile(`\bold\b|--link|link apply|WRITER STANDBY|witness witness|the source|the target|\{`)

func TestRemediesOfAPair(t *testing.T) {
	witnessed := func(fault, config string) func(writer, standby *admin.Link) {
		return func(writer, _ *admin.Link) {
			writer.Witness = &admin.LinkWitness{Name: "witness", Config: []byte(config)}
			writer.Automatic = &admin.Automatic{State: admin.AutoNotReady, Why: "run pegasus link apply --all", WitnessFault: fault}
		}
	}
	inState := func(state string) func(_, standby *admin.Link) {
		return func(_, standby *admin.Link) { standby.In = stateOf(state) }
	}
	type fault struct {
		plant        func(writer, standby *admin.Link)
		at, dead     string
		code, remedy string
	}
	faults := map[string]fault{
		"the writer is dead":  {func(_, _ *admin.Link) {}, "rome", "paris", Unreachable, "pegasus site failover --peer paris --dry-run --context r"},
		"the standby is dead": {func(_, _ *admin.Link) {}, "paris", "rome", Unreachable, "pegasus site pair p r"},
		"a failover": {func(writer, standby *admin.Link) {
			writer.AwaitsFailback, writer.TableRole.Role = true, admin.RoleAwaitsFailback
			standby.GivenUp, standby.TableRole.Role = "lost", admin.RoleWriter
		}, "paris", "", FailedOver, "pegasus site failback --peer rome --context p"},
		"two writers": {
			func(_, standby *admin.Link) { standby.TableRole.Role = admin.RoleWriter }, "rome", "", TwoWriters, "pegasus site switch --peer paris --to paris --context r",
		},
		"no lease": {func(writer, standby *admin.Link) {
			witnessed(admin.WitnessUnreachable, "{}")(writer, standby)
			writer.Role = &admin.Role{Serving: true}
		}, "paris", "rome", LeaseLapsed, "pegasus site pair p r --set witness= --set fence=best-effort --risk-two-writers"},
		"the witness is dead":   {witnessed(admin.WitnessUnreachable, `{"address":"w:1"}`), "paris", "", NotAutomatic, "start the witness at w:1"},
		"the witness is new":    {witnessed(admin.WitnessReplaced, `{"address":"w:1"}`), "paris", "", NotAutomatic, "pegasus site pair p r --witness w:1"},
		"a secured one is new":  {witnessed(admin.WitnessReplaced, `{"ca":"x"}`), "paris", "", NotAutomatic, "pegasus site pair p r --witness JOIN"},
		"the standby is new":    {func(_, standby *admin.Link) { standby.Name = "other" }, "paris", "", LinkMissing, "pegasus site pair p r"},
		"no Kafka":              {inState("source-unreachable"), "paris", "", "source-unreachable", "Kafka brokers reachable from rome's nodes"},
		"a full disk":           {inState("target-unreachable"), "paris", "", "target-unreachable", "pegasus cluster health --context r"},
		"a pause":               {func(_, standby *admin.Link) { standby.Paused = "ann" }, "rome", "", "paused", "pegasus link resume users --context r"},
		"a pause after a start": {inState("paused"), "rome", "", "paused", "nothing"},
	}
	for state := range States {
		if StateOf(state).Severity != 0 {
			faults["state "+state] = fault{inState(state), "rome", "", state, ""}
		}
	}
	for name, c := range faults {
		s := pairOf(t, c.plant)
		for _, site := range []*Site{s.paris, s.rome} {
			if site.Name == c.dead {
				site.Links, site.Err = nil, admin.ErrUnreachable
			}
		}
		var found Finding
		for _, d := range s.at(c.at) {
			for _, f := range d.Findings {
				if said := f.What + "\n" + f.Fix + "\n" + f.Summary; foreign.MatchString(said) {
					t.Errorf("%s: %s", name, said)
				}
				if f.Code == c.code {
					found = cmp.Or(found, f)
				}
			}
		}
		if found.Code == "" || !strings.Contains(found.Fix, c.remedy) {
			t.Errorf("%s: got %+v, want %s", name, found, c.remedy)
		}
	}
}

// After users was renamed, a new table may get that name, and pegasus link commands prefer the link.
func TestTableWithTheNameOfAnotherLink(t *testing.T) {
	s := pairOf(t, func(_, standby *admin.Link) { standby.Paused = "ann" })
	s.rome.Links = append(s.rome.Links, admin.Link{LinkPart: admin.LinkPart{Name: "users", Table: "renamed"}})
	if fix := s.at("rome")[1].HoldUp().Fix; fix != "pegasus link resume old --context r" {
		t.Error(fix)
	}
}
