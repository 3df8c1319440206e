package link

import (
	"context"
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/takeover"
)

// warnOfSettings says what the standby lacks that no pair copies. It refuses nothing: the rows should be on their way meanwhile.
func (p *pairCmd) warnOfSettings(ctx context.Context) {
	if len(p.ends) < 2 {
		return
	}
	site := func(e *pairEnd) takeover.Site { return takeover.Site{Name: e.info.Name, Sender: e.Cluster} }
	lacking, err := takeover.Check(ctx, site(p.ends[0]), site(p.ends[1]))
	if err != nil {
		p.a.Warn(fmt.Sprintf("the settings of the sites cannot be compared, so run pegasus site status later: %v", err))
	}
	for _, f := range admin.Folded(lacking) {
		p.a.Warn(strings.Join([]string{f.What, f.Fix}, "; "))
	}
}
