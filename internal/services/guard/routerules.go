package guard

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"strings"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

var (
	public      = rule{public: true}
	forClients  = rule{allow: anyRole}
	forMonitors = rule{allow: monitor}
	forBackups  = rule{allow: observer}
	adminReads  = rule{allow: adminOnly}
	adminChange = rule{allow: adminOnly, audited: true}
	exportReads = rule{allow: exportedTable, hasRows: true}
	// exportWrites bypass the write path. A link's target pulls rows, so only its own nodes send them.
	exportWrites = rule{allow: adminOnly, audited: true, hasRows: true}
)

// roleRules has the rule for each role of the admin API.
var roleRules = map[routes.Role]rule{
	routes.Public:          public,
	routes.Anyone:          {allow: anyone, anonymous: true},
	routes.Client:          forClients,
	routes.Monitor:         forMonitors,
	routes.Observer:        forBackups,
	routes.LinkObserver:    {allow: linkObserver},
	routes.ObserverOrPeer:  {allow: observerOrPeer},
	routes.Peer:            {allow: peerOfLink},
	routes.PeerByID:        {allow: peerOfID},
	routes.StreamOwner:     {allow: streamOwner},
	routes.JobStarter:      {allow: newJob, names: jobResources},
	routes.JobOwner:        {allow: existingJob},
	routes.RestoreStarter:  {allow: planRestore},
	routes.ScheduleStarter: {allow: newSchedule, names: jobResources},
	routes.AllBackups:      {allow: allBackups},
	routes.Admin:           adminReads,
}

// routeRules returns the rule of every route of both listeners (guard.G1), by its pattern.
func routeRules() map[string]rule {
	rules := maps.Clone(pageRules)
	for _, route := range admin.Routes() {
		r := roleRules[route.Role]
		r.audited = route.Changes()
		switch route {
		case admin.PutLinksRoute.Declaration:
			r.names = linkResources
		case admin.PutStreamRoute.Declaration:
			r.names = streamResources
		case admin.PeerWordRoute.Declaration:
			r.formerPeers = true
		case admin.ChangePolicyRoute.Declaration:
			r.whole = true
		}
		rules[route.Pattern] = r
		if pattern := route.DryRunPattern(); pattern != "" {
			rules[pattern] = r
		}
	}
	return rules
}

// pageRules has the routes outside the admin API: probes, metrics, the pages of Apache Pegasus's
// tools, and the direct access to replicas.
var pageRules = map[string]rule{
	"/healthz": public, "/readyz": public,
	// The console's files are the same in every cluster. Its data comes from the admin API.
	"GET /ui/": public,

	"/{$}": forClients, "/version": forClients, "/recentStartTime": forClients, "/envs/list": forClients,

	"/metrics": forMonitors, "/config": forMonitors, "/configs": forMonitors,
	"/meta/cluster": forMonitors, "/meta/nodes": forMonitors, "/meta/apps": forMonitors, "/meta/app": forMonitors,
	"/meta/app_envs": forMonitors, "/meta/backup_policy": forMonitors, "/meta/app/duplication": forMonitors,
	"/meta/app/query_bulk_load": forMonitors,
	"/replica/data_version":     forMonitors, "/replica/duplication": forMonitors, "/replica/manual_compaction": forMonitors,

	admin.TrafficPath:                forMonitors,
	"GET " + admin.KnownNodesPath:    forMonitors,
	"GET " + admin.RecentLogPath:     adminReads,
	"POST " + admin.CheckLinksPath:   {allow: adminOnly, audited: true, names: linkResources},
	"GET " + admin.StatusPath:        forBackups,
	"POST " + admin.VerifyCopiesPath: forBackups, // a node bounds how often it reads for that
	"POST " + salvage.Path:           adminReads,
	"GET " + admin.HotspotsPath: {allow: func(q *request) error { // it answers with hash keys
		id, _ := strconv.ParseInt(q.http.URL.Query().Get("table_id"), 10, 32)
		return cmp.Or(monitor(q), q.mayOnID(int32(id), access.Read))
	}},
	export.PathRows: exportReads, export.PathDigests: exportReads, export.PathHeads: exportReads,
	export.PathApply: exportWrites, export.PathSeed: exportWrites, export.PathEnd: exportWrites,
	export.PathSkipSplits: exportWrites, export.PathRepair: exportWrites, export.PathSaved: adminReads,
	export.PathBacklog: exportReads, export.PathSaveBacklog: exportWrites,

	"POST /meta/app/start_compaction": adminChange,
	"POST /meta/app/start_bulk_load":  adminChange,
	"POST /meta/app/usage_scenario":   adminChange,
	updateConfigRoute:                 adminChange,
	"/debug/pprof/":                   adminChange,
}

func observerOrPeer(q *request) error {
	if observer(q) == nil {
		return nil
	}
	return peerOfLink(q) // whose error is the one that a linked cluster shows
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
	} else if !q.caller.has(access.LinkPeer) {
		return lacks(q, string(access.LinkPeer))
	}
	return errcode.Errorf(errcode.NoLink, "permission denied: this cluster has no link %.64q: apply the link here too", name)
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

// streamOwner leaves log archives to backup operators, and other streams to admins.
func streamOwner(q *request) error {
	stream := q.http.URL.Query().Get("name")
	if q.http.Method == http.MethodPut {
		stream = bodyOf[admin.LinkStream](q, maxAPIBodyBytes).Name
	}
	if !strings.HasPrefix(stream, archive.StreamPrefix) {
		return adminOnly(q)
	}
	return q.may(access.Backup, q.http.PathValue("table"))
}
