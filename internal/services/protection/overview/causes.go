package overview

import (
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/rules/takeover"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// The codes of the findings that only a status has.
const (
	// Finding: The loss of one node would lose writes, or would leave a partition or the control plane without a
	// majority. Remedy: Keep three members of the control plane, and three working replicas of each partition.
	// Severity: at-risk.
	codeNodeLoss = "node-loss"
	// Finding: A table may not survive the loss of one rack. Remedy: Spread the data nodes and the members of the
	// control plane over at least three racks. Severity: at-risk.
	codeRackLoss = "rack-loss"
	// Finding: A table of a cluster over several sites may not survive the loss of one site. Remedy: See
	// docs/guides/three-sites.md#check-that-a-table-survives. Severity: at-risk.
	codeSiteLoss = "site-loss"
	// Finding: Some tables have a usable backup, and others have none. Remedy: Create a schedule for all tables, with
	// `--cluster`. See docs/guides/backup.md. Severity: warning.
	codeNoBackup = "no-backup"
	// Finding: A backup folder, or the backups of a table, need attention. Remedy: Run `pegasus backup status`, which
	// has the details. Severity: warning.
	codeBackupWarning = "backup-warning"
	// Finding: Links cannot publish to Kafka or read from it. This finding is shown as the common cause of theirs.
	// Remedy: Start the brokers, or make them reachable from the nodes. Severity: blocked.
	codeKafka = "kafka"
)

const kafkaSubject = "Kafka"

// needVoters are the codes of findings that a faulty node explains.
var needVoters = []string{codeNodeLoss, codeRackLoss, codeSiteLoss, admin.ProblemSites, admin.CodeNoLeader}

// needFlow are the codes of findings that follow once rows stop flowing to a linked cluster.
var needFlow = []string{admin.CodePair, "silent", linkverdict.Lagging, linkverdict.NotAutomatic, "backlog-unsaved", "copy-unconfirmed", "recovery-point-missed"}

// needPeer are the codes of findings that a linked cluster explains by its silence or its outage.
var needPeer = append([]string{linkverdict.Unreachable, linkverdict.LinkMissing, "target-unreachable", "target-busy"}, needFlow...)

func atBroker(f admin.Finding) bool { return f.Code == "failing" || f.Code == "source-unreachable" }

func isPeerFault(f admin.Finding) bool {
	return f.Code == linkverdict.Unreachable && f.Table() == "" || f.Code == takeover.CodeStopped
}

// blameKafka adds one cause for all links that cannot use their brokers, to the first answer that has one.
func blameKafka(answers []Answer) (subject string) {
	for i, a := range answers {
		if j := slices.IndexFunc(a.Findings, atBroker); j >= 0 {
			answers[i].Findings = append(slices.Clip(a.Findings), admin.Finding{
				Code: codeKafka, Severity: admin.SeverityBlocked, Subject: kafkaSubject, Since: a.Findings[j].Since,
				What: "rows do not pass through Kafka", Fix: "start the brokers if they are down; otherwise " + a.Findings[j].Fix,
			})
			return kafkaSubject
		}
	}
	return ""
}

// attribute sets CausedBy where one answer has the cause of another's finding. A wrong guess hides nothing for long:
// once the cause is remedied, the finding stands by itself.
func attribute(answers []Answer) (causes []string) {
	kafka := blameKafka(answers)
	peer := ""
	worst := ""
	var all []admin.Finding
	for _, a := range answers {
		all = append(all, a.Findings...)
	}
	node := health.FaultyNode(all)
	if faults := admin.Ranked(slices.DeleteFunc(all, func(f admin.Finding) bool { return !isPeerFault(f) })); len(faults) > 0 {
		peer, worst = faults[0].Subject, faults[0].Severity
	}
	for i := range answers {
		answers[i].Findings = slices.Clone(answers[i].Findings)
		for j, f := range answers[i].Findings {
			switch {
			case f.CausedBy != "" || f.IsOutage():
			case slices.Contains(needVoters, f.Code):
				answers[i].Findings[j].CausedBy = node
			case slices.Contains(needPeer, f.Code) && peer != "" && (f.Subject != peer || f.Severity != worst):
				answers[i].Findings[j].CausedBy = peer
			case atBroker(f) || slices.Contains(needFlow, f.Code):
				answers[i].Findings[j].CausedBy = kafka
			}
		}
	}
	return []string{node, peer, kafka}
}

// gatherCauses shows each cause once: in the first answer that it affects, with its consequences from all answers.
// An answer keeps its verdict and its problems, and names the cause that is shown earlier.
func gatherCauses(answers []Answer) {
	causes := attribute(answers)
	type place struct {
		answer int
		fix    string
	}
	shown := map[[2]string]place{} // by code and subject
	first := map[string]int{}      // the answer that shows a cause, by its subject
	gathered := make([][]admin.Finding, len(answers))
	for i := range answers {
		for _, f := range answers[i].Findings {
			at, cause := i, f.CausedBy
			if cause == "" && slices.Contains(causes, f.Subject) {
				cause = f.Subject
			}
			if earlier, known := first[cause]; known {
				at = earlier
			} else if cause != "" {
				first[cause] = i
			}
			key := [2]string{f.Code, f.Subject}
			earlier, repeated := shown[key]
			repeated = repeated && f.Subject != "" && (earlier.answer != i || f.Fix != "" && f.Fix == earlier.fix)
			switch {
			case at != i:
				answers[i].CausedBy = cause
			case repeated && earlier.answer != i && answers[i].CausedBy == "":
				answers[i].CausedBy = f.Subject
			}
			if repeated || f.Code == linkverdict.Unreachable && f.CausedBy != "" { // the latter only restates its cause
				continue
			}
			for _, subject := range append([]string{f.Subject}, f.Likewise...) {
				shown[[2]string{f.Code, subject}] = place{i, f.Fix}
			}
			if f.CausedBy != "" {
				f.What, _, _ = strings.Cut(f.What, "\n")
			}
			gathered[at] = append(gathered[at], f)
		}
	}
	for i := range answers {
		answers[i].Findings = admin.Folded(admin.Ranked(gathered[i]))
	}
}

// silentClusters has a finding for each linked cluster that the control plane's leader cannot read.
func silentClusters(p admin.Protection) (list []admin.Finding) {
	for _, flow := range p.Flows {
		all := append([]admin.Finding{{Code: flow.Code, What: flow.What, Fix: flow.Fix}}, flow.Also...)
		i := slices.IndexFunc(all, func(f admin.Finding) bool { return f.Code == linkverdict.Unreachable })
		subject := admin.ClusterSubject(flow.To)
		if flow.To == p.Cluster {
			subject = admin.ClusterSubject(flow.From)
		}
		if i < 0 || slices.ContainsFunc(list, func(f admin.Finding) bool { return f.Subject == subject }) {
			continue
		}
		f := all[i]
		f.Severity, f.Subject = admin.SeverityBlocked, subject
		f.What, _, _ = strings.Cut(f.What, "\n")
		list = append(list, f)
	}
	return list
}
