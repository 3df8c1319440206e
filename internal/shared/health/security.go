package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/takeover"
)

// Behind lists the nodes that did not confirm a revision of the policy.
func (s *Survey) Behind(revision int64) (answering, silent []uint32) {
	ids := map[uint32]bool{}
	for _, n := range s.nodes {
		ids[n.ID] = true
	}
	for _, m := range s.info.Metas {
		ids[m.Node] = true
	}
	for _, id := range slices.Sorted(maps.Keys(ids)) {
		if status, ok := s.statuses[id]; !ok || status.Security == nil {
			silent = append(silent, id)
		} else if status.Security.PolicyRevision < revision {
			answering = append(answering, id)
		}
	}
	return answering, silent
}

// ConfiguredAdmin lists the nodes whose security.admins has a name.
func (s *Survey) ConfiguredAdmin(name string) (nodes []uint32) {
	for _, node := range slices.Sorted(maps.Keys(s.statuses)) {
		if sec := s.statuses[node].Security; sec != nil && slices.Contains(sec.Admins, name) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// ConfiguredAdmins lists the names in the security.admins of the nodes that authenticate callers. known is
// false if no node has answered.
func (s *Survey) ConfiguredAdmins() (names []string, known bool) {
	for _, status := range s.statuses {
		if sec := status.Security; sec != nil && sec.Mode != "off" {
			names = append(names, sec.Admins...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), len(s.statuses) > 0
}

// ListedAs returns the names under which a table's allowed users may admit a principal.
func (s *Survey) ListedAs(principal string) []string {
	names := []string{principal}
	for _, status := range s.statuses {
		if status.Security == nil {
			continue
		}
		if short := access.ShortName(principal, status.Security.KerberosRealm); short != "" && !slices.Contains(names, short) {
			names = append(names, short)
		}
	}
	return names
}

// NotEnforcing lists the nodes that are known to serve callers without a role.
func (s *Survey) NotEnforcing() (nodes []uint32) {
	for _, node := range slices.Sorted(maps.Keys(s.statuses)) {
		if sec := s.statuses[node].Security; sec != nil && sec.Mode != "enforce" {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// judgeSecurity passes on the nodes' warnings, each once.
func (s *Survey) judgeSecurity(h *report) {
	warned, modes := map[string][]uint32{}, map[string][]uint32{}
	for _, node := range slices.Sorted(maps.Keys(s.statuses)) {
		for _, w := range s.statuses[node].Warnings {
			warned[w] = append(warned[w], node)
		}
		if sec := s.statuses[node].Security; sec != nil {
			modes[sec.Mode] = append(modes[sec.Mode], node)
			for _, w := range sec.Warnings {
				warned[w] = append(warned[w], node)
			}
		}
	}
	for _, w := range slices.Sorted(maps.Keys(warned)) {
		h.warn(codeNodeWarns, NodeSubject(warned[w][0]), fmt.Sprintf("nodes %v: %s", warned[w], w), "")
	}
	s.judgeUneven(h)
	if len(modes) > 1 {
		var each []string
		for _, mode := range slices.Sorted(maps.Keys(modes)) {
			each = append(each, fmt.Sprintf("%s on nodes %v", mode, modes[mode]))
		}
		h.warn(codeConfigDiffers, "security.mode", "security.mode is "+strings.Join(each, " and ")+": the weakest one decides what is protected",
			"set the same mode on all nodes, and send SIGHUP")
	}
}

func (s *Survey) uneven() []takeover.Uneven { return takeover.UnevenAmong(s.Settings().Nodes) }

func (s *Survey) describeUneven(u takeover.Uneven) string {
	return fmt.Sprintf("%s are refused by %s of %s, and accepted by its other nodes", u.Clients, units.Numbered("node", u.Lacking), s.info.Name)
}

func (s *Survey) judgeUneven(h *report) {
	for _, u := range s.uneven() {
		h.add(admin.Finding{Code: codeClientsDiffer, Severity: admin.SeverityAtRisk, Subject: u.Key, What: s.describeUneven(u), Fix: u.Remedy(s.info.Name)})
	}
}

// Settings returns the settings of the nodes that have answered.
func (s *Survey) Settings() admin.SiteSettings {
	site := admin.SiteSettings{Cluster: s.info.Name, Nodes: []admin.NodeSettings{}}
	for _, node := range slices.Sorted(maps.Keys(s.statuses)) {
		if own := s.statuses[node].Settings; own != nil {
			site.Nodes = append(site.Nodes, *own)
		} else {
			site.Older = append(site.Older, node)
		}
	}
	return site
}
