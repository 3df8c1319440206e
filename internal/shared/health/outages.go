package health

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

func diskFull(n admin.Node) bool {
	return errcode.OfCondition(n.ImpairedCode, n.Impaired) == errcode.DiskFull
}

func undamaged(r admin.Replica) bool {
	code := errcode.OfCondition(r.BrokenCode, r.Broken)
	return r.Broken == "" || code == errcode.NotCreated || code == errcode.OldMembership || code == errcode.NotFollowing
}

// judgeOutages reports the tables with partitions that have no leader, and then those with partitions
// that a full disk keeps from writing.
func (h *report) judgeOutages(nodes []admin.Node, partitions []admin.Partition, faults map[uint32]admin.Finding) {
	byID, counts := map[uint32]admin.Node{}, map[string]int{}
	var full []string
	for _, n := range nodes {
		byID[n.ID] = n
		if diskFull(n) {
			full = append(full, fmt.Sprintf("the disk of node %d (%s) is full", n.ID, n.Addr))
		}
	}
	for _, p := range partitions {
		counts[p.Table]++
	}
	where := func(group []admin.Partition) string {
		return fmt.Sprintf("in %d of %d partitions (%s)", len(group), counts[group[0].Table], indexes(group))
	}
	unavailable := func(p admin.Partition) string {
		if p.Serving {
			return ""
		}
		return admin.Unavailable
	}
	groups := groupBy(partitions, unavailable)
	for _, group := range groups {
		h.Unavailable += len(group)
	}
	listed := 0
	for _, group := range groups {
		f := explainUnavailable(group, byID)
		f.What = fmt.Sprintf("table %s is unavailable %s", group[0].Table, where(group))
		f.Details = unavailableLines(group, listed, h.Unavailable)
		f.CausedBy = causeAmong(group, faults)
		listed += len(group)
		h.add(f)
	}
	isFull := func(node uint32) bool { return diskFull(byID[node]) }
	noSpace := func(p admin.Partition) string {
		if p.Serving && (isFull(leaderOf(p)) || lacksSpace(p, isFull)) {
			return admin.DiskFull
		}
		return ""
	}
	for _, group := range groupBy(partitions, noSpace) {
		node, why := leaderOf(group[0]), ", and no other replica has taken over"
		if replicas := group[0].Replicas; !isFull(node) {
			node = replicas[slices.IndexFunc(replicas, func(r admin.Replica) bool { return isFull(r.Node) })].Node
			why = ", and the other replicas that run are no majority"
		}
		cause := faults[node]
		h.add(admin.Finding{
			Code: admin.CodeDiskFull, Severity: admin.SeverityCritical, Subject: admin.TableSubject(group[0].Table),
			What: fmt.Sprintf("table %s refuses writes %s", group[0].Table, where(group)), Why: strings.Join(full, "; ") + why,
			Fix: freeSpace, Command: "pegasus node ls", CausedBy: cause.Subject, Details: []string{cause.What},
		})
	}
}

// lacksSpace reports whether the running voters of a group are a majority only with those whose disks are full.
func lacksSpace(p admin.Partition, full func(node uint32) bool) bool {
	var g spread.Group
	for _, r := range p.Replicas {
		if r.Role != "learner" {
			g = append(g, spread.Voter{Node: r.Node, Current: r.Alive && undamaged(r)})
		}
	}
	return slices.ContainsFunc(g, func(v spread.Voter) bool { return v.Current && full(v.Node) }) && !spread.Faults{}.Without(g, full).Commits
}

// leaderOf returns the node of a partition's leader, or 0.
func leaderOf(p admin.Partition) uint32 {
	if i := slices.IndexFunc(p.Replicas, func(r admin.Replica) bool { return r.Role == "leader" }); i >= 0 {
		return p.Replicas[i].Node
	}
	return 0
}

// unavailableLines describes a table's partitions, after listed others of all. It leaves half of the problems for their causes.
func unavailableLines(group []admin.Partition, listed, all int) (lines []string) {
	const most = maxProblems / 2
	for i, p := range group {
		if listed+i >= most {
			return append(lines, fmt.Sprintf("and %s: see pegasus partition ls --down", units.Plural(all-most, "more unavailable partition")))
		}
		lines = append(lines, fmt.Sprintf("partition %d of %s is unavailable: %s", p.Index, p.Table, strings.Join(p.Problems(), ", ")))
	}
	return lines
}

const freeSpace = "free space on that disk, or enlarge it; writes resume by themselves (docs/runbooks/README.md)"

// explainUnavailable names a recovery only for nodes that the control plane itself finds dead.
func explainUnavailable(group []admin.Partition, nodes map[uint32]admin.Node) admin.Finding {
	table := group[0].Table
	o := admin.Finding{Code: admin.CodeNoLeader, Severity: admin.SeverityCritical, Subject: admin.TableSubject(table), Command: "pegasus partition ls --down"}
	causes := map[uint32]string{}
	dead := map[uint32]bool{}
	survivors := false
	damaged := false // all replicas of some partition are
	for _, p := range group {
		damaged = damaged || len(p.Replicas) > 0 && !slices.ContainsFunc(p.Replicas, undamaged)
		if !p.DownSince.IsZero() && (o.Since.IsZero() || p.DownSince.Before(o.Since)) {
			o.Since = p.DownSince
		}
		for _, r := range p.Replicas {
			switch n := nodes[r.Node]; {
			case n.State != "" && n.State != "alive":
				causes[r.Node] = fmt.Sprintf("node %d (%s) is %s%s", n.ID, n.Addr, n.State, because(n.Reason))
				if n.State == "dead" {
					dead[r.Node] = true
				}
			case r.Problem() != "":
				causes[r.Node], survivors = r.Problem(), true
			default:
				survivors = true
			}
		}
	}
	var why []string
	for _, node := range slices.Sorted(maps.Keys(causes)) {
		why = append(why, causes[node])
	}
	o.Why = cmp.Or(strings.Join(why, "; "), "no leader has been elected")
	start := fmt.Sprintf("start nodes %v again with their disks, which loses nothing", slices.Sorted(maps.Keys(dead)))
	if len(dead) == 1 {
		start = fmt.Sprintf("start node %d again with its disk, which loses nothing", slices.Collect(maps.Keys(dead))[0])
	}
	planned := slices.IndexFunc(group, func(p admin.Partition) bool { return p.Recovery != nil && p.Recovery.Member != 0 })
	switch {
	case len(dead) > 0 && survivors:
		o.Fix = start + "; only if the disks are gone, follow docs/runbooks/quorum-lost.md"
		o.Command = "pegasus unsafe recover --dry-run " + table
	case len(dead) > 0:
		o.Fix = start + "; there is no other replica, so if the disk is gone, the table must be restored from the copy that this command shows"
		o.Command = "pegasus cluster protection"
	case planned >= 0:
		o.Fix, o.Command = adviseRecovery(group[planned]), "pegasus unsafe recover --dry-run "+table
	case slices.ContainsFunc(group, func(p admin.Partition) bool { return p.Recovering || p.Recovery != nil && p.Recovery.Pending }):
		o.Fix = "its replicas are being examined or recovered: wait, and keep their nodes and disks"
	case damaged:
		o.Fix = "no intact replica is left: if the reason is an old copy, follow docs/runbooks/quorum-lost.md; " +
			"otherwise remove its cause and restart the node, or restore the table from the copy that this command shows"
		o.Command = "pegasus cluster protection"
	case o.Since.IsZero() && len(causes) > 0:
		o.Fix = "the control plane does not confirm this yet: repeat in some seconds, and if it stays, check this machine's network and the nodes' certificates"
	case group[0].Recovery != nil && group[0].Recovery.Why != "":
		o.Fix = "keep all disks, and see " + admin.DamageRunbook + ": " + group[0].Recovery.Why
	default:
		o.Fix = "an election takes seconds; if this stays, check the network between the nodes, and their logs"
	}
	return o
}

// adviseRecovery words the plan for a partition whose nodes are alive.
func adviseRecovery(p admin.Partition) string {
	var intact []uint32
	for _, r := range p.Replicas {
		if undamaged(r) && r.Role != "learner" {
			intact = append(intact, r.Node)
		}
	}
	switch r := p.Recovery; {
	case r.Lossless:
		return fmt.Sprintf("node %d has an intact replica with every acknowledged write: unless the partition restarts from it within seconds, recover it", r.Node)
	case len(r.Merged) > 0 && len(intact) > 0:
		return fmt.Sprintf("node %d has an intact replica, and a damaged one may have newer writes: keep all disks, and let a recovery merge them (%s)", intact[0], admin.DamageRunbook)
	case len(r.Merged) > 0:
		return fmt.Sprintf("every replica is damaged or on hold: keep all disks. Remove the cause and restart the nodes, or let a recovery merge the readable parts (%s)", admin.DamageRunbook)
	case r.OnHold:
		return fmt.Sprintf("node %d has the newest replica, on a disk that has lost writes: follow docs/runbooks/quorum-lost.md", r.Node)
	}
	return fmt.Sprintf("node %d has an intact replica: keep its disk, and follow docs/runbooks/quorum-lost.md", p.Recovery.Node)
}

// judgeListeners reports the nodes that refuse new clients.
func (s *Survey) judgeListeners(h *report) {
	for _, node := range slices.Sorted(maps.Keys(s.statuses)) {
		for _, l := range s.statuses[node].FullListeners {
			h.add(admin.Finding{
				Code: codeConnectionLimit, Severity: admin.SeverityCritical, Subject: NodeSubject(node),
				What: fmt.Sprintf("node %d refuses new client connections on its %s listener", node, l.Name), Since: l.Since,
				Why:     fmt.Sprintf("it is at its limit of %d connections, of which %s has %d", l.Limit, l.Host, l.HostConns),
				Fix:     "restart the client that leaks connections, or raise limits.connections and the limit of open files",
				Command: "pegasus doctor",
			})
		}
	}
}

// denyEnv is the table setting that refuses clients' requests.
const denyEnv = "replica.deny_client_request"

// Explain is Health, with what the envs of tables and the event log add. diagnosis.Health adds the links.
func (s *Survey) Explain(ctx context.Context, c admin.Observed) admin.Health {
	h := report(s.Health())
	tables, err := c.Tables(ctx, false)
	if err != nil {
		h.warn(CodeUnknown, "", fmt.Sprintf("it is unknown whether a table denies requests: %v", err), "")
	}
	for _, t := range tables {
		for _, name := range slices.Sorted(maps.Keys(t.Envs)) {
			if what := denied(name, t.Envs[name]); what != "" {
				h.addDenial(ctx, c, t, name, what)
			}
		}
	}
	if slices.ContainsFunc(h.Outages, func(o admin.Outage) bool { return o.Code == admin.CodeDiskFull }) {
		e := lastEvent(ctx, c, "", func(e admin.Event) bool {
			return e.Action == admin.EventImpaired && (e.Code == admin.CodeDiskFull || errcode.OlderDiskFull(e.What))
		})
		for i := range h.Outages {
			if h.Outages[i].Code == admin.CodeDiskFull {
				h.Outages[i].Since = e.Time
			}
		}
		for i := range h.Findings {
			if h.Findings[i].Code == admin.CodeDiskFull {
				h.Findings[i].Since = e.Time
			}
		}
	}
	return h.finish()
}

// A throttle that rejects above a rate of 0.
var zeroRate = regexp.MustCompile(`(^|,)\s*0+[KM]?\*reject`)

var deniable = map[string]string{"read": "reads", "write": "writes", "all": "all requests"}

// denied says which requests an env refuses altogether, "" if none.
func denied(name, value string) string {
	if name == denyEnv {
		_, kind, _ := strings.Cut(value, "*")
		return deniable[kind]
	}
	kind, _, throttles := strings.Cut(strings.TrimPrefix(name, "replica."), "_throttling")
	if throttles && zeroRate.MatchString(value) {
		return deniable[kind]
	}
	return ""
}

// DeniesWrites reports whether an env makes a table refuse all writes.
func DeniesWrites(name, value string) bool {
	what := denied(name, value)
	return what != "" && what != deniable["read"]
}

func (h *report) addDenial(ctx context.Context, c admin.Observed, t admin.Table, env, what string) {
	h.add(admin.Finding{
		What:     fmt.Sprintf("table %s denies %s", t.Name, what),
		Severity: admin.SeverityWarning, Subject: admin.TableSubject(t.Name), Why: fmt.Sprintf("its env %s is %s", env, t.Envs[env]), Code: admin.CodeDenied, Intended: true,
		Since: lastEvent(ctx, c, t.Name, func(e admin.Event) bool { return e.Kind == admin.EventEnv && e.Subject == env }).Time,
		Fix:   "if that is no longer wanted, unset the env", Command: fmt.Sprintf("pegasus table env unset %s %s", t.Name, env),
	})
}

// lastEvent returns the newest matching event. It is zero if there is none, or the caller may not read them.
func lastEvent(ctx context.Context, c admin.Observed, table string, matches func(admin.Event) bool) admin.Event {
	list, _ := c.Events(ctx, admin.EventQuery{Table: table, Limit: 1000})
	for _, e := range slices.Backward(list.Events) {
		if matches(e) {
			return e
		}
	}
	return admin.Event{}
}
