package guard

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/security/access"
	"github.com/pegasuskv/pegasus/internal/server/clock"
)

const (
	whoAmIRoute = "GET /api/v1/security/whoami"
	// peerWordRoute grants write leases, every second.
	peerWordRoute = "GET /api/v1/given-up/{id}"
)

var (
	public      = rule{public: true}
	forClients  = rule{allow: anyRole}
	forMonitors = rule{allow: monitor}
	forBackups  = rule{allow: observer}
	forLinks    = rule{allow: linkObserver}
	adminReads  = rule{allow: adminOnly}
	adminChange = rule{allow: adminOnly, audited: true}
	peerChange  = rule{allow: peerOfLink, audited: true}
	exportReads = rule{allow: exportedTable, hasRows: true}
	// exportWrites bypass the write path. A link's target pulls rows, so only its own nodes send them.
	exportWrites = rule{allow: adminOnly, audited: true, hasRows: true}
)

// routeRules has every route of both listeners (G1), by the pattern that its handler has.
var routeRules = map[string]rule{
	"/healthz": public, "/readyz": public, "GET " + clock.Path: public,
	whoAmIRoute: {allow: anyone, anonymous: true},
	// The console's files are the same in every cluster. Its data comes from the routes below.
	"GET /ui/": public,

	"/{$}": forClients, "/version": forClients, "/recentStartTime": forClients, "/envs/list": forClients,
	"GET /api/v1/cluster": forClients, "GET /api/v1/nodes": forClients, "GET /api/v1/partitions": forClients,
	"GET /api/v1/tables": forClients, "GET /api/v1/tables/{table}": forClients,

	"/metrics": forMonitors, "/config": forMonitors, "/configs": forMonitors,
	"/meta/cluster": forMonitors, "/meta/nodes": forMonitors, "/meta/apps": forMonitors, "/meta/app": forMonitors,
	"/meta/app_envs": forMonitors, "/meta/backup_policy": forMonitors, "/meta/app/duplication": forMonitors,
	"/meta/app/query_bulk_load": forMonitors,
	"/replica/data_version":     forMonitors, "/replica/duplication": forMonitors, "/replica/manual_compaction": forMonitors,
	"GET /api/v1/cluster/upgrade": forMonitors, "GET /api/v1/cluster/balance": forMonitors,
	"GET /api/v1/tables/{table}/split": forMonitors,

	"GET " + admin.StatusPath: forBackups, "GET /api/v1/streams": forBackups, "GET /api/v1/schedules": forBackups,
	"GET /api/v1/jobs": forBackups, "GET /api/v1/jobs/{job}": forBackups,
	"GET /api/v1/feeds": forBackups, "GET /api/v1/feeds/{feed}": forBackups,
	"GET /api/v1/cluster/protection": forBackups, "GET /api/v1/tables/{table}/timeline": forBackups,
	linksRoute: forLinks, remotesRoute: forLinks,
	"GET /api/v1/links/{link}": {allow: func(q *request) error {
		if observer(q) == nil {
			return nil
		}
		return peerOfLink(q) // whose error is the one that a linked cluster shows
	}},

	"GET " + admin.HotspotsPath: {allow: func(q *request) error { // it answers with hash keys
		id, _ := strconv.ParseInt(q.http.URL.Query().Get("table_id"), 10, 32)
		return cmp.Or(monitor(q), q.mayOnID(int32(id), access.Read))
	}},
	export.PathRows: exportReads, export.PathDigests: exportReads, export.PathHeads: exportReads,
	export.PathApply: exportWrites, export.PathSeed: exportWrites, export.PathEnd: exportWrites,
	export.PathSkipSplits: exportWrites, export.PathRepair: exportWrites, export.PathSaved: adminReads,
	export.PathBacklog: exportReads,

	peerWordRoute:                    {allow: peerOfID},
	"POST /api/v1/links/{link}/turn": peerChange, "POST /api/v1/links/{link}/given-up": peerChange,
	"POST /api/v1/links/{link}/yield": peerChange, "POST /api/v1/links/{link}/seed": peerChange,
	"POST /api/v1/links/{link}/renew": peerChange, "POST /api/v1/links/{link}/accept-clock": peerChange,

	"POST /api/v1/jobs":                       {allow: newJob, names: jobResources, audited: true},
	"POST /api/v1/restores/plan":              {allow: planRestore},
	"POST /api/v1/jobs/{job}/cancel":          {allow: existingJob, audited: true},
	"PUT /api/v1/schedules/{schedule}":        {allow: newSchedule, names: jobResources, audited: true},
	"PUT /api/v1/schedules/{schedule}/paused": {allow: allBackups, audited: true},
	"DELETE /api/v1/schedules/{schedule}":     {allow: allBackups, audited: true},
	"PUT /api/v1/tables/{table}/streams": {audited: true, names: streamResources, allow: func(q *request) error {
		return archiveOf(q, bodyOf[admin.LinkStream](q, maxAPIBodyBytes).Name)
	}},
	"DELETE /api/v1/tables/{table}/streams": {audited: true, allow: func(q *request) error {
		return archiveOf(q, q.http.URL.Query().Get("name"))
	}},

	"GET " + admin.PolicyPath: adminReads, "GET /api/v1/unsafe/rebuild-meta": adminReads, "GET /api/v1/unsafe/recover": adminReads,
	"POST " + admin.PolicyPath: {allow: adminOnly, audited: true, whole: true},
	"PUT /api/v1/links":        {allow: adminOnly, names: linkResources, audited: true},

	"PUT /api/v1/cluster/level":                    adminChange,
	"PUT /api/v1/cluster/members/{node}":           adminChange,
	"DELETE /api/v1/cluster/members/{node}":        adminChange,
	"POST /api/v1/cluster/accept-clock":            adminChange,
	"POST /api/v1/cluster/upgrade/finalize":        adminChange,
	"POST /api/v1/cluster/balance":                 adminChange,
	"PUT /api/v1/knobs/{name}":                     adminChange,
	"POST /api/v1/tables":                          adminChange,
	"POST /api/v1/tables/recall":                   adminChange,
	"DELETE /api/v1/tables/{table}":                adminChange,
	"PUT /api/v1/tables/{table}/name":              adminChange,
	"PUT /api/v1/tables/{table}/swap":              adminChange,
	"PUT /api/v1/tables/{table}/replicas":          adminChange,
	"POST /api/v1/tables/{table}/envs":             adminChange,
	"DELETE /api/v1/tables/{table}/linked":         adminChange,
	"POST /api/v1/partitions/{partition}/operator": adminChange,
	"PUT /api/v1/nodes/{node}/draining":            adminChange,
	"DELETE /api/v1/nodes/{node}":                  adminChange,
	"POST /api/v1/unsafe/rebuild-meta":             adminChange,
	"POST /api/v1/unsafe/recover":                  adminChange,
	"DELETE /api/v1/remotes/{remote}":              adminChange,
	"DELETE /api/v1/links/{link}":                  adminChange,
	"POST /api/v1/links/{link}/pause":              adminChange,
	"POST /api/v1/links/{link}/resume":             adminChange,
	"POST /api/v1/links/{link}/bind":               adminChange,
	"POST /api/v1/links/{link}/resolve":            adminChange,
	"DELETE /api/v1/feeds/{feed}":                  adminChange,
	"POST /api/v1/feeds/{feed}/pause":              adminChange,
	"POST /api/v1/feeds/{feed}/resume":             adminChange,
	"POST /api/v1/feeds/{feed}/resync":             adminChange,
	"POST /meta/app/start_compaction":              adminChange,
	"POST /meta/app/start_bulk_load":               adminChange,
	"POST /meta/app/usage_scenario":                adminChange,
	updateConfigRoute:                              adminChange,
	"/debug/pprof/":                                adminChange,
}

func exportedTable(q *request) error {
	if err := anyRole(q); err != nil { // before a large body is read
		return err
	}
	return q.mayExport(bodyOf[export.Partition](q, maxExportBodyBytes).Table)
}

func peerOfLink(q *request) error {
	name := q.http.PathValue("link")
	if k, known := q.state.snapshot.Links[name]; q.isPeer(k.Remote) {
		return nil
	} else if known {
		return lacks(q, fmt.Sprintf("%s for cluster %s", access.LinkPeer, k.Remote))
	}
	return fmt.Errorf("permission denied: this cluster has no link %.64q: apply the link here too", name)
}

func peerOfID(q *request) error {
	id, err := strconv.ParseUint(q.http.PathValue("id"), 10, 8)
	switch remote := q.state.snapshot.Remotes[uint8(id)]; {
	case err != nil || remote == "":
		return fmt.Errorf("permission denied: no link here names a cluster with id %d: apply the link here too", id)
	case !q.isPeer(remote):
		return lacks(q, fmt.Sprintf("%s for cluster %s", access.LinkPeer, remote))
	}
	return nil
}

// archiveOf leaves log archives to backup operators, and other streams to admins.
func archiveOf(q *request, stream string) error {
	if !strings.HasPrefix(stream, archive.StreamPrefix) {
		return adminOnly(q)
	}
	return q.may(access.Backup, q.http.PathValue("table"))
}
