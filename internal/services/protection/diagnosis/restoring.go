package diagnosis

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Restoring returns an outage for each table that one of the jobs has created and not opened yet.
// Restore tests are left out, because no client waits for their tables.
func Restoring(ctx context.Context, c admin.Observed, jobs []admin.Job) (outages []admin.Finding, _ error) {
	byTable := map[string]admin.Job{}
	for _, j := range jobs { // newest first: of two jobs for one name, the older has the table
		var spec struct{ Table string }
		if !j.Ended() && (j.Kind == restore.Kind || j.Kind == restore.ImportKind) && json.Unmarshal(j.Spec, &spec) == nil {
			byTable[spec.Table] = j
		}
	}
	if len(byTable) == 0 {
		return nil, nil
	}
	tables, err := c.Tables(ctx, false)
	for _, t := range tables {
		if j, ok := byTable[t.Name]; ok && t.Status == string(metaapi.TableCreating) {
			outages = append(outages, admin.Finding{
				What: "table " + t.Name + " is not open yet", Subject: admin.TableSubject(t.Name), Code: admin.CodeFilling, Since: t.Created,
				Severity: admin.SeverityWarning, Intended: true,
				Why: fmt.Sprintf("%s job %s is filling it", j.Kind, j.ID), Fix: "wait for the job", Command: "pegasus job watch " + j.ID,
			})
		}
	}
	return outages, err
}
