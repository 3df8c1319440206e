package takeover

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// The codes of findings.
const (
	// Finding: The standby could not take over, because it has an outage of its own. Remedy: Run `pegasus cluster
	// health` at the standby, and repair it. Severity: blocked.
	CodeStopped      = "standby-stopped"
	CodeSettings     = "standby-settings"
	CodeCertificates = "standby-certificates"
	// Finding: A table has fewer replicas at the standby than at the writer. Remedy: Run `pegasus table replicas` at
	// the standby. Severity: warning.
	codeReplicas = "standby-replicas"
	// Finding: Only the writer has split a table, which makes a resync slower. Remedy: Run `pegasus table split` at
	// the standby. Severity: warning.
	codePartitions = "standby-partitions"
	// Finding: The writer mirrors its backups, and the standby does not. Remedy: Run `pegasus backup mirror start` at
	// the standby. Severity: warning.
	codeMirrors = "standby-mirrors"
	// Finding: The settings of the two clusters cannot be compared, because nodes do not report theirs. Remedy: Start
	// those nodes, or upgrade them. Severity: warning.
	codeUncompared = "standby-uncompared"
)

// Compare lists what a standby lacks. A finding is at-risk if applications would be refused there, or rows would be
// less private; otherwise it is a warning. Any node of the standby may serve any client, so all of them must comply.
func Compare(writer, standby admin.SiteSettings) (list []admin.Finding) {
	if len(standby.Stoppages) > 0 {
		list = append(list, stopped(standby))
	}
	for _, site := range []admin.SiteSettings{writer, standby} {
		if f := Uncompared(site.Cluster); len(site.Older) > 0 {
			list = append(list, f)
		} else if len(site.Nodes) == 0 {
			f.What, f.Fix = "the settings of "+site.Cluster+" are unknown, because none of its nodes has answered", "run pegasus cluster health there"
			if site.Cluster == standby.Cluster && len(standby.Stoppages) > 0 {
				f.CausedBy = f.Subject
			}
			list = append(list, f)
		}
	}
	for _, k := range compared {
		if f, differs := k.compare(writer, standby); differs {
			list = append(list, f)
		}
	}
	list = append(list, clientCAs(writer, standby)...)
	list = slices.Concat(list, replicas(writer, standby), partitions(writer, standby))
	if writer.Mirrors > 0 && standby.Mirrors == 0 {
		list = append(list, admin.Finding{
			Code: codeMirrors, Severity: admin.SeverityWarning,
			What: fmt.Sprintf("%s mirrors its backups, and %s does not", writer.Cluster, standby.Cluster),
			Fix:  "run pegasus backup mirror start at " + standby.Cluster,
		})
	}
	return list
}

// stopped is the one finding about a standby that would not serve its applications.
func stopped(standby admin.SiteSettings) admin.Finding {
	first := standby.Stoppages[0]
	f := admin.Finding{
		Code: CodeStopped, Severity: admin.SeverityBlocked, Subject: admin.ClusterSubject(standby.Cluster), Since: first.Since,
		What: standby.Cluster + " could not take over, because there " + first.Statement(),
		Fix:  "at " + standby.Cluster + ": " + cmp.Or(first.Fix, "run pegasus cluster health"),
	}
	if more := len(standby.Stoppages) - 1; more > 0 {
		f.What += "; its pegasus cluster health shows " + units.Plural(more, "more outage")
	}
	return f
}

// Uncompared is the finding about a cluster with nodes that do not report their settings.
func Uncompared(cluster string) admin.Finding {
	return admin.Finding{
		Code: codeUncompared, Severity: admin.SeverityWarning, Subject: admin.ClusterSubject(cluster),
		What: "it is unknown whether the nodes of " + cluster + " have the same settings as those of the other site: some run release 0.4.0 or earlier",
		Fix:  "upgrade them",
	}
}

func (k comparedKey) compare(writer, standby admin.SiteSettings) (f admin.Finding, differs bool) {
	for _, w := range writer.Nodes {
		wanted, reported := w.Values[k.key]
		var lacking []uint32
		var found string
		for _, s := range standby.Nodes {
			if value, known := s.Values[k.key]; reported && known && !k.holds(wanted, value) {
				lacking, found = append(lacking, s.Node), value
			}
		}
		if len(lacking) == 0 {
			continue
		}
		f = admin.Finding{Code: CodeSettings, Severity: admin.SeverityAtRisk, Subject: k.key}
		f.What = fmt.Sprintf("%s is %s on node %d of %s, and %s on %s of %s: after a takeover, %s",
			k.key, cmp.Or(wanted, "not set"), w.Node, writer.Cluster, cmp.Or(found, "not set"), units.Numbered("node", lacking), standby.Cluster, k.otherwise)
		f.Fix = fmt.Sprintf("configure %s alike at both sites, and restart the nodes that you change, one at a time", k.key)
		if k.minor {
			f.Severity = admin.SeverityWarning
		}
		return f, true
	}
	return f, false
}

// clientCAs requires the standby to accept each CA that an application may need.
func clientCAs(writer, standby admin.SiteSettings) (list []admin.Finding) {
	needs := map[string][]string{} // applications by CA
	for _, name := range slices.Sorted(maps.Keys(writer.Applications)) {
		for _, ca := range neededBy(name, writer) {
			needs[ca] = append(needs[ca], name)
		}
	}
	for _, ca := range slices.Sorted(maps.Keys(needs)) {
		var lacking []uint32
		for _, s := range standby.Nodes {
			if !slices.Contains(s.ClientCAs, ca) {
				lacking = append(lacking, s.Node)
			}
		}
		if len(lacking) == 0 {
			continue
		}
		list = append(list, admin.Finding{
			Code: CodeCertificates, Severity: admin.SeverityAtRisk, Subject: keyClientCA,
			What: fmt.Sprintf("%s accepts client certificates from the CA %s, unlike %s of %s: after a takeover, %s would be refused",
				writer.Cluster, ca, units.Numbered("node", lacking), standby.Cluster, some(needs[ca])),
			Fix: fmt.Sprintf("append that CA from %s of %s to the same file on those nodes, which reread it by themselves; "+
				"revoke the grants of an application that is gone, or use --ignore certificates if it has another one for %s", keyClientCA, writer.Cluster, standby.Cluster),
		})
	}
	return list
}

// neededBy returns the writer's CAs that an application depends on. The evidence is the certificates that it has presented. Without
// any, an application with a token needs no CA, and another one may need every CA.
func neededBy(name string, writer admin.SiteSettings) []string {
	if cas := presented(name, writer); len(cas) > 0 || writer.Applications[name] {
		return cas
	}
	return accepted(writer)
}

// presented returns the CAs of an application's certificates that a site has seen, and still accepts.
func presented(name string, site admin.SiteSettings) (cas []string) {
	for _, n := range site.Nodes {
		for _, ca := range n.Certificates[name] {
			if slices.Contains(n.ClientCAs, ca) && !slices.Contains(cas, ca) {
				cas = append(cas, ca)
			}
		}
	}
	return cas
}

func accepted(site admin.SiteSettings) (cas []string) {
	for _, n := range site.Nodes {
		cas = append(cas, n.ClientCAs...)
	}
	slices.Sort(cas)
	return slices.Compact(cas)
}

func some(names []string) string {
	const most = 3
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}

// replicas leaves out the tables that only follow a lower meta.replicas, which is a finding of its own.
func replicas(writer, standby admin.SiteSettings) (list []admin.Finding) {
	for _, table := range slices.Sorted(maps.Keys(writer.Replicas)) {
		wanted := writer.Replicas[table]
		found, exists := standby.Replicas[table]
		if !exists || found >= wanted || hasDefault(writer, wanted) && hasDefault(standby, found) {
			continue
		}
		list = append(list, admin.Finding{
			Code: codeReplicas, Severity: admin.SeverityWarning, Subject: admin.TableSubject(table),
			What: fmt.Sprintf("table %s has %d replicas at %s, and %d at %s", table, wanted, writer.Cluster, found, standby.Cluster),
			Fix:  fmt.Sprintf("at %s, run pegasus table replicas %s %d", standby.Cluster, quote.Word(table), wanted),
		})
	}
	return list
}

// partitions finds the tables that only the writer has split. A resync reads the copy once for each part.
func partitions(writer, standby admin.SiteSettings) (list []admin.Finding) {
	for _, table := range slices.Sorted(maps.Keys(writer.Partitions)) {
		wanted, found := writer.Partitions[table], standby.Partitions[table]
		if found == 0 || found >= wanted || !stream.SplitsTo(int32(found), int32(wanted)) {
			continue
		}
		list = append(list, admin.Finding{
			Code: codePartitions, Severity: admin.SeverityWarning, Subject: admin.TableSubject(table),
			What: fmt.Sprintf("table %s has %d partitions at %s, and %d at %s, which makes a resync slower", table, wanted, writer.Cluster, found, standby.Cluster),
			Fix:  fmt.Sprintf("at %s, run pegasus table split %s --partitions %d", standby.Cluster, quote.Word(table), wanted),
		})
	}
	return list
}

func hasDefault(site admin.SiteSettings, count int) bool {
	return slices.ContainsFunc(site.Nodes, func(n admin.NodeSettings) bool { return n.Values[keyReplicas] == strconv.Itoa(count) })
}
