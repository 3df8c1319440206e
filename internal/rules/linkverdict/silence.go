package linkverdict

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// This file has what a cluster can say by itself about the sites that it depends on. In a link's Roles, Peer is the role
// that the peer has just reported, and Writer any cluster that has just reported being the writer; "" = there is none.
// Pair.Unheard says why the catalog of the pair's other cluster is unknown, and Pair.Rejected that it refuses the request.

// silentAfter is how long a writer's control plane may be unheard, as during an election, before its writes are in doubt.
const silentAfter = 10 * time.Second

// StateSilent is the state of a target at which no record arrives.
const StateSilent = "silent"

// Standby is the tables that a cluster serves only for reads, because one other cluster is their writer.
type Standby struct {
	Writer string
	Links  []admin.Link // one for each table
	Silent bool         // the writer's control plane has not been heard for a while
}

// Standbys groups the tables that only other clusters write by their writer, and by whether that is silent. It leaves
// out those that a pair is dropping. pair may be nil.
func Standbys(here *Site, pair *admin.Pair) (list []Standby) {
	seen := map[string]bool{}
	w := newWorld(here, nil)
	for _, k := range here.Links {
		role := k.SiteRole()
		readOnly := role == admin.RoleStandby || role == admin.RoleRedirecting || role == admin.RoleAwaitsFailback
		if !readOnly || k.Feed || k.Dropping || seen[k.Table] {
			continue
		}
		seen[k.Table] = true
		fromWriter := likelyLinkFromWriter(w.byTable[place{here.Name, k.Table}])
		if fromWriter == nil {
			continue
		}
		next := Standby{Writer: cmp.Or(fromWriter.Roles().Writer, fromWriter.Roles().UnlinkedWriter, fromWriter.Remote), Silent: writerSilent(fromWriter, pair)}
		i := slices.IndexFunc(list, func(s Standby) bool { return s.Writer == next.Writer && s.Silent == next.Silent })
		if i < 0 {
			i, list = len(list), append(list, next)
		}
		list[i].Links = append(list[i].Links, *fromWriter)
	}
	return list
}

// likelyLinkFromWriter returns the one of a table's links that is most likely to come from its writer, or nil. It prefers
// a silent peer: one that answers either does not write, or is named as the Writer of every link.
func likelyLinkFromWriter(links []*admin.Link) (best *admin.Link) {
	for _, k := range links {
		if k.Inbound != nil && !k.PeerIsLost() && (best == nil || best.Roles().Peer != "" && k.Roles().Peer == "") {
			best = k
		}
	}
	return best
}

// writerSilent reports whether no cluster is known to write a link's table. Only a pair has the time of the last answer.
// Otherwise the silence of the stream stands in for it.
func writerSilent(k *admin.Link, pair *admin.Pair) bool {
	olderRelease, oneWay := k.TableRole == nil, k.Stream == nil
	switch roles := k.Roles(); {
	case olderRelease || oneWay:
		// An older release hears no roles from its peers, so their absence proves nothing. The
		// target of a one-way link is only a copy, and no standby.
		return false
	case roles.Peer != "" || roles.Writer != "" || roles.Replaced: // the peer or a writer answers
		return false
	case k.Pair != "" && pair != nil && (pair.Unheard == "" || pair.UnheardMS > 0):
		// UnheardMS is the time since the last answer, and 0 if that is recent. An earlier release
		// sets only Unheard, so that the time is unknown.
		return millis(pair.UnheardMS) >= silentAfter
	}
	return k.In != nil && k.In.States[StateSilent] > 0
}

// Finding reports a silent writer. A standby cannot tell one that is down from one that is cut off. allTables says that
// the cluster has no other tables. pair may be nil.
func (s Standby) Finding(here *Site, pair *admin.Pair, allTables bool) admin.Finding {
	f := admin.Finding{
		Code: Unreachable, Severity: admin.SeverityCritical, Subject: admin.ClusterSubject(s.Writer),
		What:    s.ReadOnlyText(allTables) + ", and the writer " + s.Writer + " is silent, so writes may be refused everywhere",
		Why:     "it is unknown whether " + s.Writer + " is down or only cut off from " + here.Name,
		Command: "pegasus site status --peer " + s.Writer,
	}
	scope := "--peer " + s.Writer
	if !slices.ContainsFunc(s.Links, func(k admin.Link) bool { return !k.Joining }) {
		// All tables are still joining their pair, and a failover of the pair would leave them out.
		scope = "--link " + s.Links[0].Name
	}
	failover := strings.TrimSpace("pegasus site failover " + scope + " --dry-run " + here.Flag)
	f.Fix = reachabilityFix(s.Writer, here.Name) + ". If it is lost: " + failover
	if pair != nil && pair.Remote == s.Writer && pair.Unheard != "" {
		f.Why += " (" + whyUnheard(pair) + ")"
		if pair.Rejected {
			f.Why = "it is unknown whether " + s.Writer + " accepts any: " + whyUnheard(pair)
			f.Fix = "if " + s.Writer + " has lost its data, first fail over: " + strings.Replace(failover, " --dry-run", " --force --dry-run", 1) +
				"\nThen, or otherwise: " + PairCommand(&Site{Name: s.Writer}, here)
		}
	}
	return f
}

// ReadOnlyText returns the sentence that says which tables the cluster does not write. allTables says that it has no
// others. A former writer serves no reads either: it sends its clients to the writer.
func (s Standby) ReadOnlyText(allTables bool) string {
	redirects := !slices.ContainsFunc(s.Links, func(k admin.Link) bool { return k.SiteRole() == admin.RoleStandby })
	switch {
	case redirects && allTables:
		return "this cluster redirects its clients"
	case redirects:
		return "this cluster redirects the clients of " + units.Plural(len(s.Links), "table")
	case allTables:
		return "this cluster serves reads only"
	case len(s.Links) == 1:
		return "this cluster serves only reads of table " + s.Links[0].Table
	}
	return fmt.Sprintf("this cluster serves only reads of %d tables", len(s.Links))
}

// PairUnheard reports that a cluster does not get the catalog of its pair's other site, which explains why nothing arrives.
func PairUnheard(here *Site, pair *admin.Pair) admin.Finding {
	again := PairCommand(here, &Site{Name: pair.Remote})
	if pair.Owner == pair.Remote { // the writer comes first
		again = PairCommand(&Site{Name: pair.Remote}, here)
	}
	f := admin.Finding{
		Code: Unreachable, Severity: admin.SeverityBlocked, Subject: admin.ClusterSubject(pair.Remote),
		What: "cluster " + pair.Remote + " does not answer " + here.Name, Why: whyUnheard(pair),
		Fix: reachabilityFix(pair.Remote, here.Name) + ". " + ifRebuilt + again,
	}
	if pair.Rejected {
		f.What, f.Fix = "cluster "+pair.Remote+" refuses the requests of "+here.Name, again
	}
	return f
}

// ifRebuilt precedes pegasus site pair for a cluster that is silent because it has new addresses or a new CA.
const ifRebuilt = "If a new cluster has replaced it, update its context, then: "

func reachabilityFix(far, near string) string {
	return "start cluster " + far + " or a majority of its members, or make its control plane reachable from " + near
}

// whyUnheard returns the error in Pair.Unheard, which reads "cluster X cannot read the catalog of Y: ERROR".
func whyUnheard(pair *admin.Pair) string {
	before, why, _ := strings.Cut(firstLine(pair.Unheard), ": ")
	return cmp.Or(why, before)
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}
