// Package routes declares each route of the admin API (/api/v1) once. Handlers are registered under
// these patterns, package guard derives its rules from the roles, and test/openapi generates
// docs/reference/openapi.yaml from the types and summaries.
package routes

import (
	"net/http"
	"slices"
	"strings"
)

// Route is one operation of the admin API.
type Route struct {
	Pattern string   // for http.ServeMux: "GET /api/v1/tables/{table}"
	Query   []string // names of the query parameters
	Role    Role
	// Request and Response are zero values of the bodies, or a Named. nil is no request body, or an
	// empty response.
	Request, Response any
	Summary           string
	traits            []Trait
}

// Named stands for the type of a feature package, which the control plane must not import.
type Named string

// Role says who may call a route on a secured cluster. An admin may call all of them.
type Role string

// The roles. Each has a rule in package guard, and its text appears in the API's description.
const (
	Public          Role = "none"
	Anyone          Role = "none, but credentials that are presented must be valid"
	Client          Role = "any role"
	Monitor         Role = "monitor"
	Observer        Role = "monitor or backup"
	LinkObserver    Role = "monitor, backup, or link-peer for the links of shared tables"
	ObserverOrPeer  Role = "monitor, backup, or link-peer of the link's cluster"
	Peer            Role = "link-peer of the link's cluster"
	PeerByID        Role = "link-peer of the cluster with that id"
	StreamOwner     Role = "backup on the table for a log archive, otherwise admin"
	JobStarter      Role = "the roles that the job's kind and tables need"
	JobOwner        Role = "the roles that starting the job needs"
	RestoreStarter  Role = "the roles that starting the restore needs"
	ScheduleStarter Role = "backup on all tables, and the roles that the job needs"
	AllBackups      Role = "backup on all tables"
	Admin           Role = "admin"
)

// Trait is an exception from how routes are served.
type Trait int

const (
	// AnyMember routes are answered by the member that is asked. Others redirect to the leader.
	AnyMember Trait = iota
	// Relayed routes are fetched from the leader if the request has admin.RelayHeader. The leader
	// sees only the relaying node, so the route must be a read with the same answer for all callers.
	Relayed
	// ReadOnly routes change nothing although their method is not GET.
	ReadOnly
)

// Is reports whether the route has a trait.
func (r *Route) Is(t Trait) bool { return slices.Contains(r.traits, t) }

// Split returns the two parts of the pattern.
func (r *Route) Split() (method, path string) {
	method, path, _ = strings.Cut(r.Pattern, " ")
	return method, path
}

// Changes reports whether a call can change the cluster. Such calls are written to the audit log.
func (r *Route) Changes() bool {
	method, _ := r.Split()
	return method != http.MethodGet && !r.Is(ReadOnly)
}

var declared []*Route

// All returns the routes.
func All() []*Route { return slices.Clone(declared) }

// declare adds a route. Its query parameters follow the pattern: "GET /path?first&second".
func declare(pattern string, role Role, request, response any, summary string, traits ...Trait) *Route {
	parts := strings.FieldsFunc(pattern, func(c rune) bool { return c == '?' || c == '&' })
	r := &Route{Pattern: parts[0], Query: parts[1:], Role: role, Request: request, Response: response, Summary: summary, traits: traits}
	declared = append(declared, r)
	return r
}
