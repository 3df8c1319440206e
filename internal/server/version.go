package server

import (
	"slices"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/verify"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/jobs/backlogjob"
	"github.com/pegasuskv/pegasus/internal/services/jobs/mirror"
)

// firstJobKinds are the kinds of job that the first release can run.
var firstJobKinds = []string{
	create.Kind, intake.Kind, intake.FollowKind, restore.Kind, restore.RehearsalKind, restore.ImportKind, verify.Kind,
}

// jobVersions requires cluster version 2 or later for all other kinds, so that none is running at a rollback.
func jobVersions(jobs map[string]*job.BackgroundRunner) map[string]metaapi.ClusterVersion {
	versions := map[string]metaapi.ClusterVersion{}
	for kind := range jobs {
		if !slices.Contains(firstJobKinds, kind) {
			versions[kind] = metaapi.Version2
		}
	}
	versions[handover.KindSite], versions[mirror.Kind] = metaapi.Version3, metaapi.Version3
	versions[backlogjob.Kind] = metaapi.Version4
	versions[admin.CompareKind] = metaapi.Version4
	return versions
}
