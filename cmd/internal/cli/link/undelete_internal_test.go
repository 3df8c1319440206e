package link

import (
	"context"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/storage/saved"
)

func TestUndeleteNamesTheFlagThatHelps(t *testing.T) {
	for want, v := range map[string]undeleteView{
		"has a value (see --overwrite)": {Report: saved.Report{Present: 2}},
		"has a value":                   {Report: saved.Report{Present: 2}, overwrite: true},
		"has been written, deleted or restored since (see --into)": {Report: saved.Report{Present: 2, Superseded: 2}},
	} {
		if got := v.skipped(); got != "0 expired, 2 whose key "+want {
			t.Errorf("%+v: %s", v, got)
		}
	}
}

// savingBacklog is a cluster with a save-backlog job for table 2.
type savingBacklog struct {
	app.Cluster
	state string
}

func (c savingBacklog) Jobs(context.Context) ([]admin.Job, error) {
	return []admin.Job{{Kind: "save-backlog", State: c.state, Spec: []byte(`{"table_id":2}`)}}, nil
}

func TestUndeleteWarnsOfItsTablesJob(t *testing.T) {
	for _, state := range []string{"saving", "watching"} {
		for table, warns := range map[int32]bool{1: false, 2: true} {
			a, said := new(app.App), new(strings.Builder)
			a.Stderr = said
			warnUndeleteIsEarly(t.Context(), a, savingBacklog{state: state}, table, false)
			if strings.Contains(said.String(), "still "+state) != warns {
				t.Errorf("%s, table %d: %q", state, table, said)
			}
		}
	}
}
