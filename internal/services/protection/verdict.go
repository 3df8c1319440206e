package protection

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// verdict is the judgment of one table in the making.
type verdict struct {
	admin.TableProtection
	facts *facts
	table admin.Table
	plans []plan

	renewed   bool // a link, an archive or a schedule is meant to keep a copy outside the site current
	unchecked bool // a place outside the site may have a copy, and does not say
	// excuses say why something that looks like a copy is none. They matter only if there is no other.
	excuses []admin.Problem
}

func (f *facts) judge(t admin.Table, plans []plan) admin.TableProtection {
	v := &verdict{facts: f, table: t, plans: plans}
	v.Table = t.Name
	v.TableID = t.ID
	v.Problems = []admin.Problem{}
	v.Survival = f.survival[t.ID]
	v.judgeLinks()
	v.judgeBackups(plans)
	judged := len(v.Problems)
	v.judgeObjective()
	if v.Duplicate == nil { // only backups can meet the objective
		judged = len(v.Problems)
	}
	v.conclude()
	v.judgeSites()
	for i := judged; i < len(v.Problems); i++ {
		v.Problems[i].Code = cmp.Or(v.Problems[i].Code, admin.ProblemOffSite)
	}
	return v.TableProtection
}

func (v *verdict) excuse(format string, args ...any) {
	v.excuses = append(v.excuses, admin.Problem{What: fmt.Sprintf(format, args...)})
}

// count takes a confirmed copy into account (R1). slot is the field for copies of its kind.
func (v *verdict) count(slot **admin.Copy, c admin.Copy) {
	c.AgeMS = max(0, v.facts.now.Sub(c.Reaches).Milliseconds())
	keepNewer := func(old **admin.Copy) {
		if *old == nil || c.Reaches.After((*old).Reaches) {
			*old = &c
		}
	}
	keepNewer(slot)
	if !c.Local {
		keepNewer(&v.Survivor)
	}
}

func (v *verdict) conclude() {
	if v.Survivor != nil && !v.renewed {
		v.complain(copyNotRenewed, v.scheduleCommand(), "no schedule, log archive or link keeps its off-site copy up to date")
	}
	if v.Survivor == nil {
		for _, p := range v.excuses {
			v.add(notACopy, p)
		}
	}
	offSite := v.facts.command("backup", "create", "--tables", v.Table, "--to", "hdfs://HOST:PORT/PATH")
	switch {
	case v.Survivor != nil && len(v.Problems) == 0:
		v.Status = admin.Protected
	case v.Survivor != nil:
		v.Status = admin.AtRisk
	case v.unchecked:
		v.Status = admin.ProtectionUnknown
	case v.Restorable != nil:
		v.Status = admin.LocalOnly
		v.complain(noCopy, offSite, "backup folder %s would be lost with this site, unless it is a mount of storage elsewhere",
			v.Restorable.Where)
	case v.Survival.Site.KeepsWrites:
		v.Status = admin.Unprotected
		v.complain(noCopy, offSite, "it has no backup, and its replicas at other sites do not protect against mistakes")
	default:
		v.Status = admin.Unprotected
		v.complain(noCopy, offSite, "no backup and no copy in another cluster was found")
	}
}

// scheduleCommand proposes a schedule. Its name must be new, or the command would replace another one.
func (v *verdict) scheduleCommand() string {
	name := unusedName(fmt.Sprint("daily-table", v.TableID, "-backup"), func(name string) bool {
		return slices.ContainsFunc(v.facts.schedules, func(s admin.Schedule) bool { return s.Name == name })
	})
	return v.facts.command("backup", "schedule", "set", name, "--cron", "0 3 * * *", "--keep", "7",
		"--tables", v.Table, "--to", v.facts.originOf(v.Survivor.Where))
}
