package guard

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

// request is what a rule looks at.
type request struct {
	state   *state
	caller  *caller
	control Control

	rpc  *wire.Request // one of the two is set
	http *webRequest

	table string // noted by a permit, for the audit log
}

// rule says who may make one kind of request. An admin may make all that have a rule.
type rule struct {
	allow permit
	// names returns the storage and secrets that the request would have the node use; nil = none.
	names func(*request) resources

	public      bool // anyone may, also in plaintext
	anonymous   bool // allow is asked also for a caller without credentials or roles
	formerPeers bool // see fromFormerPeer
	audited     bool // it changes something, or exposes the process's memory
	hasRows     bool // its body must not be logged
	whole       bool // its body is logged in full
}

// permit returns why a caller, who is no admin, may not make a request.
type permit func(*request) error

func anyone(*request) error { return nil }

func adminOnly(q *request) error { return lacks(q, string(access.Admin)) }

func lacks(q *request, role string) error {
	if q.caller.via == viaCluster {
		return fmt.Errorf("permission denied: the nodes of %s are only its link peers, and lack the role %s", q.caller.name(), role)
	}
	return fmt.Errorf("permission denied: %s lacks the role %s: an admin gives it with pegasus security grant", q.caller.name(), role)
}

// anyRole allows what every client needs in order to find its tables.
func anyRole(q *request) error {
	if len(q.caller.grants) > 0 {
		return nil
	}
	for _, t := range q.state.snapshot.Tables {
		if q.caller.listed(t.AllowedUsers, q.state.cfg.Security.KerberosRealm) {
			return nil
		}
	}
	return fmt.Errorf("permission denied: %s has no role: an admin gives one with pegasus security grant", q.caller.name())
}

// roles allows callers with one of the roles, on any table.
func roles(any ...access.Role) permit {
	return func(q *request) error {
		if q.caller.has(any...) {
			return nil
		}
		return lacks(q, string(any[0]))
	}
}

var (
	monitor = roles(access.Monitor)
	// observer allows the status that backup commands show or check.
	observer = roles(access.Monitor, access.Backup)
	// linkObserver allows the status that a switchover reads at the other cluster.
	linkObserver = roles(access.Monitor, access.Backup, access.LinkPeer)
)

// may checks a role on a table's name, which need not exist. A table's allowed users replace its
// grants of read and write.
func (q *request) may(role access.Role, table string) error {
	q.table = cmp.Or(q.table, table)
	users := q.state.snapshot.Tables[q.state.tableIDs[table]].AllowedUsers
	switch {
	case len(users) > 0 && role != access.Backup:
		if q.caller.listed(users, q.state.cfg.Security.KerberosRealm) {
			return nil
		}
		return fmt.Errorf("permission denied: %s is not in %s of table %s", q.caller.name(), access.AllowedUsersEnv, table)
	case slices.ContainsFunc(q.caller.grants, func(g access.Grant) bool { return g.Role == role && g.Covers(table) }):
		return nil
	case table == access.AllTables:
		return lacks(q, fmt.Sprintf("%s on all tables (*)", role))
	}
	return lacks(q, fmt.Sprintf("%s on table %.256s", role, table))
}

// mayOnAll is may for several tables. None, or one without a name, stands for all tables.
func (q *request) mayOnAll(role access.Role, tables ...string) error {
	if len(tables) == 0 {
		return q.may(role, access.AllTables)
	}
	for _, table := range tables {
		if err := q.may(role, cmp.Or(table, access.AllTables)); err != nil {
			return err
		}
	}
	return nil
}

// mayOnID is may for a table's id. No grant covers an id that is not a live table, such as the
// control plane's own.
func (q *request) mayOnID(id int32, all ...access.Role) error {
	t, known := q.state.snapshot.Tables[id]
	if !known {
		return cmp.Or(anyRole(q), errUnknownTable)
	}
	for _, role := range all {
		if err := q.may(role, t.Name); err != nil {
			return err
		}
	}
	return nil
}

// isPeer reports whether the caller is the link peer for a remote cluster.
func (q *request) isPeer(remote string) bool {
	return remote != "" && slices.ContainsFunc(q.caller.grants, func(g access.Grant) bool {
		return g.Role == access.LinkPeer && g.Cluster == remote
	})
}

// mayExport allows readers of a table, and the peers that it is linked with.
func (q *request) mayExport(id int32) error {
	if q.sharesTable(id) {
		return nil
	}
	err := q.mayOnID(id, access.Read)
	if err != nil && !errors.Is(err, errUnknownTable) && q.caller.has(access.LinkPeer) {
		return fmt.Errorf("permission denied: table %s has no link with the cluster that %s is the link peer for: "+
			"apply the link here too, or correct the grant's --cluster", q.table, q.caller.name())
	}
	return err
}
