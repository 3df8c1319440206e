package openapi

import (
	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/duplication/handover"
	"github.com/pegasuskv/pegasus/duplication/verify"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/security/access"
)

// route describes one operation. Its pattern is the server's, followed by the query parameters.
type route struct {
	pattern           string
	request, response any // zero values of the bodies; nil = no request body, or an empty response
	summary           string
}

// anyNode lists the paths that a node answers for itself, whichever member leads.
var anyNode = []string{"/api/v1/clock", "/api/v1/security/whoami", "/api/v1/unsafe/rebuild-meta"}

var routes = []route{
	{"GET /api/v1/clock", nil, struct {
		UnixMicros int64 `json:"unix_micros"`
	}{}, "Read a node's wall clock"},
	{"GET /api/v1/cluster", nil, admin.InfoDetail{}, "Describe the cluster and its control plane"},
	{"PUT /api/v1/cluster/level", admin.SetLevel{}, nil, "Set how much repair and balancing is automatic"},
	{"GET /api/v1/cluster/balance", nil, admin.Balance{}, "Show each node's load and the next round of balancing"},
	{"POST /api/v1/cluster/balance", nil, admin.Balance{}, "Start the next round of balancing now"},
	{"GET /api/v1/cluster/protection?fresh", nil, admin.Protection{}, "Show what each table would lose if the site were lost now"},
	{"GET /api/v1/cluster/upgrade", nil, admin.Upgrade{}, "Show the cluster version and what each node supports"},
	{"POST /api/v1/cluster/accept-clock", admin.AcceptClock{}, nil, "Accept own timestamps that a fast clock has left ahead"},
	{"POST /api/v1/cluster/upgrade/finalize", admin.Finalize{}, nil, "Raise the cluster version, which rules out a rollback"},
	{"PUT /api/v1/cluster/members/{node}?dry_run", nil, nil, "Start adding a member to the control plane"},
	{"DELETE /api/v1/cluster/members/{node}?dry_run", nil, nil, "Start removing a member from the control plane"},
	{"PUT /api/v1/knobs/{name}", admin.SetKnob{}, nil, "Change a run-time setting of the control plane"},

	{"GET /api/v1/nodes", nil, admin.NodeList[admin.NodeDetail]{}, "List data nodes"},
	{"PUT /api/v1/nodes/{node}/draining", admin.Drain{}, nil, "Start or stop moving replicas off a node"},
	{"DELETE /api/v1/nodes/{node}?force", nil, nil, "Remove a node that is dead or drained"},

	{"GET /api/v1/tables?dropped", nil, admin.TableList{}, "List tables"},
	{"POST /api/v1/tables", admin.Create{}, admin.Table{}, "Create a table"},
	{"POST /api/v1/tables/recall", admin.Recall{}, admin.Table{}, "Bring back a dropped table"},
	{"GET /api/v1/tables/{table}", nil, admin.Table{}, "Describe a table"},
	{"DELETE /api/v1/tables/{table}?hold_seconds", nil, nil, "Drop a table; its data is deleted after a retention period"},
	{"GET /api/v1/tables/{table}/timeline", nil, admin.Timeline{}, "List a table's backups and restorable times, also after a drop"},
	{"PUT /api/v1/tables/{table}/name", admin.Rename{}, nil, "Rename a table"},
	{"GET /api/v1/tables/{table}/split?partitions", nil, admin.SplitPlan{}, "Check whether a table can be split; a job of kind split does it"},
	{"PUT /api/v1/tables/{table}/swap", admin.Swap{}, nil, "Replace a table by another one, and drop the old one"},
	{"PUT /api/v1/tables/{table}/replicas", admin.SetReplicas{}, nil, "Set a table's replica count"},
	{"POST /api/v1/tables/{table}/envs", admin.EditEnvs{}, nil, "Set and unset table settings"},
	{"DELETE /api/v1/tables/{table}/linked", nil, nil, "Stop keeping tombstones for a table without links"},
	{"PUT /api/v1/tables/{table}/streams", admin.LinkStream{}, nil, "Create or update a stream, such as a log archive"},
	{"DELETE /api/v1/tables/{table}/streams?name", nil, nil, "Remove a stream"},
	{"GET /api/v1/streams?all", nil, admin.StreamList{}, "List the streams that belong to no link"},

	{"GET /api/v1/partitions?table&down", nil, admin.PartitionList[admin.PartitionDetail]{}, "List partitions"},
	{"POST /api/v1/partitions/{partition}/operator", admin.Operate{}, nil, "Move a partition's leader or one of its replicas"},

	{"GET /api/v1/remotes", nil, admin.RemoteList{}, "List remote clusters"},
	{"DELETE /api/v1/remotes/{remote}", nil, nil, "Forget a remote cluster that has no links, and free its id"},
	{"GET /api/v1/links", nil, admin.LinkList{}, "List links"},
	{"PUT /api/v1/links", admin.LinkSet{}, admin.ChangeList{}, "Create or update links, feeds and remote clusters atomically"},
	{"GET /api/v1/feeds", nil, admin.FeedList{}, "List change feeds"},
	{"GET /api/v1/feeds/{feed}", nil, admin.Feed{}, "Describe a change feed and each of its partitions"},
	{"DELETE /api/v1/feeds/{feed}", nil, nil, "Remove a change feed; its unpublished changes are discarded"},
	{"POST /api/v1/feeds/{feed}/pause", admin.Because{}, nil, "Pause a change feed"},
	{"POST /api/v1/feeds/{feed}/resume", nil, nil, "Resume a change feed"},
	{"POST /api/v1/feeds/{feed}/resync", admin.FeedResync{}, nil, "Restart a change feed in a new generation, with a snapshot"},
	{"GET /api/v1/links/{link}", nil, admin.Link{}, "Describe a link and each of its partitions"},
	{"DELETE /api/v1/links/{link}", nil, nil, "Remove this cluster's part of a link"},
	{"POST /api/v1/links/{link}/pause", admin.Because{}, nil, "Pause this cluster's part of a link"},
	{"POST /api/v1/links/{link}/resume", nil, nil, "Resume this cluster's part of a link"},
	{"POST /api/v1/links/{link}/seed", admin.Because{}, nil, "Resync a target from its source"},
	{"POST /api/v1/links/{link}/resolve", admin.Resolve{}, nil, "Keep or discard the rows that a target has and its source has lost"},
	{"POST /api/v1/links/{link}/accept-clock", admin.AcceptClock{}, nil, "Accept timestamps that a fast clock has left ahead"},
	{"POST /api/v1/links/{link}/bind", admin.Bind{}, nil, "Store the source history that a decision to remove rows holds for (sent by nodes)"},
	{"POST /api/v1/links/{link}/renew", admin.Renew{}, nil, "Restart the streams of a source that was rolled back (sent by its target)"},
	{"POST /api/v1/links/{link}/turn", admin.TurnQuery{}, nil, "Set the switchover state (one step of a switchover or failover)"},
	{"POST /api/v1/links/{link}/given-up", admin.GiveUp{}, nil, "Fence off the remote cluster; its writes that have not arrived are not applied"},
	{"POST /api/v1/links/{link}/yield", admin.Yield{}, nil, "Roll back the acknowledged writes that the remote cluster never received"},
	{"GET /api/v1/given-up/{id}", nil, admin.PeerWord{}, "Tell a remote cluster whether it is fenced off, and renew its write leases"},

	{"GET /api/v1/jobs", nil, admin.JobList[job.Job]{}, "List running and recent jobs"},
	{"POST /api/v1/jobs", admin.NewJob{}, job.Job{}, "Start a job, such as a backup, restore or bulk load"},
	{"POST /api/v1/restores/plan", restore.Spec{}, restore.Outline{}, "Plan a restore without starting it"},
	{"GET /api/v1/jobs/{job}", nil, job.Job{}, "Describe a job"},
	{"POST /api/v1/jobs/{job}/cancel", admin.Reason{}, nil, "Ask a job to stop"},
	{"GET /api/v1/security/policy", nil, access.Policy{}, "List grants and the hashes of tokens"},
	{"POST /api/v1/security/policy", access.Change{}, admin.PolicyRevision{}, "Add or revoke grants and tokens"},
	{"GET /api/v1/security/whoami", nil, admin.Caller{}, "Show the caller's principal and roles"},

	{"GET /api/v1/schedules", nil, admin.ScheduleList[admin.ScheduleDetail]{}, "List schedules"},
	{"PUT /api/v1/schedules/{schedule}", admin.NewSchedule{}, job.Schedule{}, "Create or update a schedule"},
	{"PUT /api/v1/schedules/{schedule}/paused", admin.Reason{}, nil, "Pause a schedule, or resume it with an empty reason"},
	{"DELETE /api/v1/schedules/{schedule}", nil, nil, "Remove a schedule"},

	{"GET /api/v1/unsafe/recover?table", nil, admin.PartitionList[admin.Recovery]{}, "List the partitions without a quorum, and what recovery would lose"},
	{"POST /api/v1/unsafe/recover", admin.Recover{}, nil, "Restart partitions from one replica each; writes that it lacks are lost"},
	{"GET /api/v1/unsafe/rebuild-meta", nil, admin.Rebuild{}, "Plan a rebuild of the control plane from the data nodes"},
	{"POST /api/v1/unsafe/rebuild-meta", admin.ConfirmRebuild{}, admin.Rebuild{}, "Rebuild the control plane; links, jobs, schedules, grants and tokens are lost"},
}

// jobSpecs has the type of the spec of each kind of job that an operator can start.
var jobSpecs = map[string]any{
	create.Kind:             create.Spec{},
	restore.Kind:            restore.Spec{},
	restore.ImportKind:      restore.ImportSpec{},
	restore.RehearsalKind:   restore.RehearsalSpec{},
	intake.Kind:             intake.Spec{},
	admin.SplitKind:         admin.SplitSpec{},
	admin.CompactKind:       admin.CompactSpec{},
	verify.Kind:             verify.Spec{},
	handover.KindSwitchover: handover.Spec{},
	handover.KindFailover:   handover.Spec{},
	handover.KindFailback:   handover.Spec{},
}

// parameters has the type and description of each path ({name}) and query (?name) parameter.
var parameters = map[string][2]string{
	"{id}":          {"integer", "Id of the cluster that asks"},
	"{feed}":        {"string", "Name of the change feed"},
	"{job}":         {"string", "Job id"},
	"{link}":        {"string", "Link name"},
	"{name}":        {"string", "Name of the setting, as listed under knobs by GET /api/v1/cluster"},
	"{node}":        {"integer", "Node id"},
	"{partition}":   {"string", "TABLE_ID.INDEX, such as 2.0"},
	"{remote}":      {"string", "Name of the remote cluster"},
	"{schedule}":    {"string", "Schedule name"},
	"{table}":       {"string", "Table name"},
	"?all":          {"boolean", "Include the streams of dropped tables, and those that wait for a table"},
	"?down":         {"boolean", "Only partitions that are not healthy"},
	"?dropped":      {"boolean", "Include dropped tables that can be recalled"},
	"?dry_run":      {"boolean", "Only check the change"},
	"?partitions":   {"integer", "The new number of partitions"},
	"?fresh":        {"boolean", "Read the backup folders anew, if they answer in time"},
	"?force":        {"boolean", "Remove it even if partitions without a quorum need it"},
	"?hold_seconds": {"integer", "How long the table can be recalled; the default is the cluster's"},
	"?name":         {"string", "Stream name"},
	"?table":        {"string", "Only this table"},
}
