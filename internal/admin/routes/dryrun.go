package routes

import (
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// withDryRun lists the changes that are also served under admin.DryRunRoot. Their handlers must have no
// effect other than the rows that they stage.
var withDryRun = []*Route{
	AcceptOwnClock, Finalize, Drain, RemoveNode, DiscardAside,
	CreateTable, RecallTable, DropTable, RenameTable, SwapTable, SetReplicas, EditEnvs, UnlinkTable, PutStream, RemoveStream,
	PutLinks, RemoveRemote, RemoveLink, PauseLink, ResumeLink, SeedLink, ResolveLink, AcceptLinkClock,
	RemoveFeed, PauseFeed, ResumeFeed, ResyncFeed,
	CreateJob, CancelJob, ChangePolicy, PutSchedule, PauseSchedule, RemoveSchedule,
}

// DryRunPattern returns the pattern of the route's dry run, which needs the same role, or "" if it has none.
func (r *Route) DryRunPattern() string {
	if !slices.Contains(withDryRun, r) {
		return ""
	}
	return strings.Replace(r.Pattern, "/api/v1", admin.DryRunRoot, 1)
}
