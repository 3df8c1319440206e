package linkverdict

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
)

// The users of a pair have written no links file and have named no link. They know tables, and pegasus site pair.

// applyCommand matches pegasus link apply with the flags that pegasus site pair does not take.
var applyCommand = regexp.MustCompile(`pegasus link apply(?: -f FILE)?(?: --all)?( --risk-two-writers)?(?: --(?:meta|context) \S+)?`)

// linkCommand matches a command with the name of a link.
var linkCommand = regexp.MustCompile(`pegasus link [a-z-]+ [\w.-]*\w`)

// endWords matches "the source" and "the target", with what shows that they mean something else than a cluster.
var endWords = regexp.MustCompile(`\bthe (source|target)(?:'s cluster)?( of| table)?\b`)

var fileWords = strings.NewReplacer(
	"apply the same links file at both", "repeat pegasus site pair",
	"apply the file with", "set",
	"the source's entry in the links file", "the source's context",
	"the links file", "the pair's settings",
	"apply the file", "repeat pegasus site pair",
	"the file", "the pair's settings",
)

// rewordForPair rewords the text of a finding about a link that a pair has made. It replaces the links file by the pair's
// settings, link apply by site pair, the link's name by its table's, and "the source" and "the target" by their names.
func (d *Direction) rewordForPair(text string) string {
	// $1 keeps the override.
	text = applyCommand.ReplaceAllString(fileWords.Replace(text), strings.ReplaceAll(d.repeatPairCommand(), "$", "$$")+"$1")
	text = linkCommand.ReplaceAllStringFunc(text, func(command string) string {
		if verb, is := strings.CutSuffix(command, " "+d.Near.Name); is {
			return verb + " " + d.linkArgument()
		}
		return command
	})
	return endWords.ReplaceAllStringFunc(text, func(words string) string {
		switch match := endWords.FindStringSubmatch(words); {
		case match[2] != "": // such as "the source table"
			return words
		case match[1] == "source":
			return d.Source.Cluster
		}
		return d.Target.Cluster
	})
}

// paired reports whether a pair maintains the direction's link.
func (d *Direction) paired() bool { return d.Near.Pair != "" && !d.Near.Feed }

// Subject returns what the user knows the direction by: "table" and its name in a pair, and otherwise "link" and its name.
func (d *Direction) Subject() (kind, name string) {
	if d.paired() {
		return "table", d.Near.Table
	}
	return "link", d.Near.Name
}

// linkArgument returns the name by which a pegasus link command selects this link. In a pair that is the table's name,
// unless another link has that name, and would be selected instead.
func (d *Direction) linkArgument() string {
	if !d.paired() || d.Near.Name == d.Near.Table {
		return d.Near.Name
	}
	for end := range d.ends {
		if end.site != nil && slices.ContainsFunc(end.site.Links, func(k admin.Link) bool { return k.Name == d.Near.Table }) {
			return d.Near.Name
		}
	}
	return d.Near.Table
}

func (d *Direction) opposite(end *End) *End {
	if end == d.Source {
		return d.Target
	}
	return d.Source
}

// scopeFlag returns the flag that selects what a site command at an end is to act on: all tables of a pair, or else the
// link.
func (d *Direction) scopeFlag(at *End) string {
	if d.paired() {
		return "--peer " + d.nameInFile(d.opposite(at))
	}
	return "--link " + LinkPlaceholder
}

// scopeFlagForMove is scopeFlag for a command that must move this table. A command for the whole pair leaves out a table
// that is still joining the pair.
func (d *Direction) scopeFlagForMove(at *End) string {
	if d.paired() && (d.Source.Joining || d.Target.Joining) {
		return "--link " + d.Near.Name
	}
	return d.scopeFlag(at)
}

// PairCommand returns pegasus site pair for two clusters, with the names of their contexts as far as their flags have them.
func PairCommand(writer, standby *Site) string {
	context := func(s *Site) string {
		if name, is := strings.CutPrefix(s.Flag, "--context "); is {
			return name
		}
		return quote.Word(s.Name)
	}
	return "pegasus site pair " + context(writer) + " " + context(standby)
}

// repeatPairCommand returns the command that repeats the set-up of the pair, with the writer first.
func (d *Direction) repeatPairCommand() string {
	site := func(e *End) *Site { return &Site{Name: e.Cluster, Flag: e.clusterFlag()} }
	near, far := site(d.Near), site(d.opposite(d.Near))
	if d.Near.Writable() {
		return PairCommand(near, far)
	}
	return PairCommand(far, near)
}

// WithoutWitness has the flags of pegasus site pair that let a standby fail over although its witness is lost.
const WithoutWitness = " --set witness= --set fence=strict --risk-two-writers"

// witnessName names a witness in a message. "witness" is the name that pegasus site pair gives it.
func witnessName(w *admin.LinkWitness) string {
	if w.Name == "witness" {
		return "the witness"
	}
	return "witness " + w.Name
}

// witnessFix returns the remedy for an end that gets no verdict from its witness, or "".
func (d *Direction) witnessFix(end *End) string {
	if end.Witness == nil || end.Automatic == nil {
		return ""
	}
	var w struct {
		Address, CA string
		TLS, Token  json.RawMessage
	}
	_ = json.Unmarshal(end.Witness.Config, &w) // without it, the remedy has a placeholder
	switch fault := end.Automatic.WitnessFault; {
	case fault == admin.WitnessUnreachable:
		fix := strings.TrimSuffix("start the witness at "+w.Address, " at ") + ", or make it reachable from " + end.Cluster
		if d.paired() && end.Automatic.Lost != "" { // the other cluster counts as lost too
			fix += ". If it is lost, and " + d.opposite(end).Cluster + " is stopped, run this before a failover: " + d.repeatPairCommand() + WithoutWitness
		}
		return fix
	case fault != admin.WitnessReplaced:
		return ""
	case !d.paired() || w.TLS != nil || w.Token != nil: // --witness takes no credential files
		return applyAll
	case w.CA != "": // it was enrolled with a join string
		return "with the witness's new join string: " + d.repeatPairCommand() + " --witness JOIN"
	}
	return d.repeatPairCommand() + " --witness " + cmp.Or(w.Address, "HOST:PORT")
}
