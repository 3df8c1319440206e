package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Links looks at and changes a cluster's part of links.
type Links interface {
	Links(ctx context.Context) ([]Link, error)
	// Link is one link, with a report of each partition.
	Link(ctx context.Context, name string) (Link, error)
	Remotes(ctx context.Context) ([]Remote, error)
	// ApplyLinks makes or changes all that set names, or nothing, and says what was, or with DryRun would be, changed.
	ApplyLinks(ctx context.Context, set LinkSet) ([]LinkChange, error)
	// PauseLink stops this cluster's part of a link; ResumeLink lets it go on.
	PauseLink(ctx context.Context, name, by, why string) error
	ResumeLink(ctx context.Context, name string) error
	RemoveLink(ctx context.Context, name string) error
	// SeedLink has a target get everything that its source has once more. Rows that are the same are not moved.
	SeedLink(ctx context.Context, name, by, why string) error
	// ResolveLink has a target keep or discard the rows that its source has lost.
	ResolveLink(ctx context.Context, name, resolution, by, why string) error
	// TurnLink says who serves the clients of the link's table.
	TurnLink(ctx context.Context, name string, q TurnQuery) error
	// UnlinkTable lets a table without links delete rows for good again.
	UnlinkTable(ctx context.Context, table string) error
	// ForgetRemote gives the id of a cluster without links free.
	ForgetRemote(ctx context.Context, name string) error
}

// Turn is whose turn it is to serve the clients of a table.
type Turn string

// The turns. "" is as the link was applied.
const (
	TurnLeaving Turn = "leaving" // writes are refused until the other cluster has everything
	TurnLeft    Turn = "left"    // the same, and the other cluster has everything
	TurnGone    Turn = "gone"    // the other cluster serves the clients
	TurnServing Turn = "serving" // this cluster took over
)

// TurnQuery is a change of whose turn it is.
type TurnQuery struct {
	Turn Turn   `json:"turn"`
	If   []Turn `json:"if"` // it is one of these now
	// Run names a switch, "" = there is none: while a cluster is leaving for one, no other one goes on that has not had it leaving anew.
	Run string `json:"run,omitempty"`
	By  string `json:"by"`
	Why string `json:"why"`
}

// Failover is what a cluster is told of another that is lost, and of itself when it was.
type Failover interface {
	// GiveUp has a link take nothing more of what the other cluster sends, or hear it again.
	GiveUp(ctx context.Context, name string, givenUp bool, by, why string) error
	// Yield has this cluster give way to the other, which had given it up: what it wrote that the other never got is replaced.
	// number is the other's Link.GivenUps.
	Yield(ctx context.Context, name string, number int64, by, why string) error
}

// LinkSet is what is applied at one cluster.
type LinkSet struct {
	DryRun  bool       `json:"dry_run,omitempty"`
	Remotes []Remote   `json:"remotes"`
	Links   []LinkPart `json:"links"`
}

// Remote is another cluster.
type Remote struct {
	Name   string          `json:"name"`
	ID     uint8           `json:"id"`
	Meta   []string        `json:"meta"`
	Config json.RawMessage `json:"config,omitempty"`
}

// LinkPart is what one cluster has to do for a link.
type LinkPart struct {
	Name     string          `json:"name"`
	Table    string          `json:"table"`
	Remote   string          `json:"remote"`
	Spec     json.RawMessage `json:"spec,omitempty"`
	Stream   *LinkStream     `json:"stream,omitempty"`
	Inbound  *LinkInbound    `json:"inbound,omitempty"`
	ReadOnly string          `json:"read_only,omitempty"`
	// RemoteTable is the table's name at the other cluster, "" = the same.
	RemoteTable string `json:"remote_table,omitempty"`
	// RoleMS is how long a cluster takes the table's writes without the other one's word that it may, in milliseconds; 0 = for ever.
	RoleMS int64 `json:"role_ms,omitempty"`
}

// LinkStream is what a table publishes.
type LinkStream struct {
	Name          string          `json:"name"`
	Carries       string          `json:"carries,omitempty"`
	RetainBytes   uint64          `json:"retain_bytes,omitempty"`
	RetainSeconds int64           `json:"retain_seconds,omitempty"`
	CutEveryMS    int64           `json:"cut_every_ms,omitempty"` // 0 = the table needs no cuts for it
	Config        json.RawMessage `json:"config,omitempty"`
}

// LinkInbound is what a table receives.
type LinkInbound struct {
	Source string          `json:"source"`
	Config json.RawMessage `json:"config,omitempty"`
	// Points: the table goes from one consistent point of the source's to the next.
	Points bool `json:"points,omitempty"`
}

// LinkChange is a difference between what is and what is asked for.
type LinkChange struct {
	Kind   string `json:"kind"` // remote, link or table
	Name   string `json:"name"`
	Action string `json:"action"` // add or change
	What   string `json:"what,omitempty"`
}

// Link is this cluster's part of a link, as it stands.
type Link struct {
	LinkPart
	TableID  int32     `json:"table_id"`
	RemoteID uint8     `json:"remote_id"`
	Paused   string    `json:"paused,omitempty"` // by whom and why
	PausedAt time.Time `json:"paused_at,omitzero"`
	Turn     Turn      `json:"turn,omitempty"`
	TurnWhy  string    `json:"turn_why,omitempty"` // by whom and why
	TurnedAt time.Time `json:"turned_at,omitzero"`
	GivenUp  string    `json:"given_up,omitempty"`  // by whom and why the other cluster was
	GivenUps int64     `json:"given_ups,omitempty"` // number of the newest time that it was: it grows
	Yield    int64     `json:"yield,omitempty"`     // number of the newest time after which this cluster gave way
	Role     *Role     `json:"role,omitempty"`
	Seed     int64     `json:"seed,omitempty"` // number of the newest seed that what comes in needs
	Point    *Point    `json:"point,omitempty"`
	Created  time.Time `json:"created"`
	Changed  time.Time `json:"changed"`
	Out      *LinkSide `json:"out,omitempty"` // what is published here
	In       *LinkSide `json:"in,omitempty"`  // what is received here

	// AwaitsFailback: the other cluster took over, and nothing of it is applied here before a failback.
	AwaitsFailback bool `json:"awaits_failback,omitempty"`
}

// Writable reports whether the link lets clients write at this cluster.
func (k *Link) Writable() bool { return k.Turn == TurnServing || k.Turn == "" && k.ReadOnly == "" }

// Role is how the strict fence of a link stands; nil = it has none.
type Role struct {
	// Serving: the cluster takes the table's writes, as long as the other one's word is good: Until then, by its own clock. Holds says whether that
	// lies ahead, and a zero time that nothing was heard lately.
	Serving bool      `json:"serving"`
	Until   time.Time `json:"until,omitzero"`
	Holds   bool      `json:"holds"`
	// GrantedMS is how long the other cluster may still take writes by this one's word.
	GrantedMS int64 `json:"granted_ms"`
}

// Point is how a target stands that goes from one consistent point of its source to the next; nil = it does not. Times are the source's.
type Point struct {
	At    time.Time `json:"at,omitzero"`     // where the table is, or was before the step that is under way; zero = it is not consistent
	To    time.Time `json:"to,omitzero"`     // where that step leads; zero = none is under way
	More  bool      `json:"more,omitempty"`  // a further point is there already
	Waits string    `json:"waits,omitempty"` // which partition is waited for, and why
	// Ending: the source was given up, and the step that is under way is the last.
	Ending bool `json:"ending,omitempty"`
}

// States of a side that are not a feature's own.
const (
	LinkRunning    = "running"
	LinkPaused     = "paused"
	LinkUnreported = "unreported"
)

// LinkPeerDiverged is the state of a cluster that has lost rows, while the link is diverged at its standby.
const LinkPeerDiverged = "peer-diverged"

// SeedFails precedes the error of a partition's seed in LinkReport.Why.
const SeedFails = "; the seed fails: "

// LinkSide sums up the partitions of one side.
type LinkSide struct {
	Name          string         `json:"name"`
	Generation    uint32         `json:"generation,omitempty"`
	Paused        string         `json:"paused,omitempty"`
	State         string         `json:"state"`
	States        map[string]int `json:"states"`
	Partitions    int            `json:"partitions"`
	LagMS         int64          `json:"lag_ms"`
	Reached       time.Time      `json:"reached,omitzero"`
	Bytes         uint64         `json:"bytes"`
	Records       uint64         `json:"records"`
	Mutations     uint64         `json:"mutations"`
	Conflicts     uint64         `json:"conflicts"`
	BehindEntries uint64         `json:"behind_entries,omitempty"`
	HeldBytes     uint64         `json:"held_bytes,omitempty"`
	Retention     *Retention     `json:"retention,omitempty"`
	Worst         *LinkReport    `json:"worst,omitempty"`
	LastError     *LinkReport    `json:"last_error,omitempty"`
	Reports       []LinkReport   `json:"reports,omitempty"`
}

// Retention is what is left of a stream's budgets; nil = unbounded.
type Retention struct {
	BytesLeft   *int64 `json:"bytes_left,omitempty"`
	SecondsLeft *int64 `json:"seconds_left,omitempty"`
}

// LinkReport is what a node says of one partition.
type LinkReport struct {
	Side            string `json:"side"`
	Name            string `json:"name"`
	Partition       int32  `json:"partition"` // at the source on the side that receives
	Partitions      int32  `json:"partitions,omitempty"`
	State           string `json:"state"`
	Why             string `json:"why,omitempty"`
	Index           uint64 `json:"index,omitempty"`
	ReadIndex       uint64 `json:"read_index,omitempty"`
	QueuedBytes     int    `json:"queued_bytes,omitempty"`
	Unread          bool   `json:"unread,omitempty"`
	ReachedMicros   uint64 `json:"reached_micros,omitempty"`
	LagMS           int64  `json:"lag_ms,omitempty"`
	BehindEntries   uint64 `json:"behind_entries,omitempty"`
	HeldBytes       uint64 `json:"held_bytes,omitempty"`
	Bytes           uint64 `json:"bytes,omitempty"`
	Records         uint64 `json:"records,omitempty"`
	Mutations       uint64 `json:"mutations,omitempty"`
	Conflicts       uint64 `json:"conflicts,omitempty"`
	SinceUnixMS     int64  `json:"since_unix_ms,omitempty"`
	LastError       string `json:"last_error,omitempty"`
	LastErrorUnixMS int64  `json:"last_error_unix_ms,omitempty"`
	Node            uint32 `json:"node,omitempty"`
}

func linkPath(name string, more ...string) string {
	return root + "/links/" + strings.Join(append([]string{url.PathEscape(name)}, more...), "/")
}

// Links implements Links.
func (h *HTTP) Links(ctx context.Context) ([]Link, error) {
	var answer struct {
		Links []Link `json:"links"`
	}
	err := h.call(ctx, http.MethodGet, root+"/links", nil, &answer)
	return answer.Links, err
}

// Link implements Links.
func (h *HTTP) Link(ctx context.Context, name string) (link Link, err error) {
	err = h.call(ctx, http.MethodGet, linkPath(name), nil, &link)
	return link, err
}

// Remotes implements Links.
func (h *HTTP) Remotes(ctx context.Context) ([]Remote, error) {
	var answer struct {
		Remotes []Remote `json:"remotes"`
	}
	err := h.call(ctx, http.MethodGet, root+"/remotes", nil, &answer)
	return answer.Remotes, err
}

// ApplyLinks implements Links.
func (h *HTTP) ApplyLinks(ctx context.Context, set LinkSet) ([]LinkChange, error) {
	var answer struct {
		Changes []LinkChange `json:"changes"`
	}
	err := h.call(ctx, http.MethodPut, root+"/links", set, &answer)
	return answer.Changes, err
}

// PauseLink implements Links.
func (h *HTTP) PauseLink(ctx context.Context, name, by, why string) error {
	return h.call(ctx, http.MethodPost, linkPath(name, "pause"), map[string]string{"by": by, "why": why}, nil)
}

// ResumeLink implements Links.
func (h *HTTP) ResumeLink(ctx context.Context, name string) error {
	return h.call(ctx, http.MethodPost, linkPath(name, "resume"), nil, nil)
}

// TurnLink implements Links.
func (h *HTTP) TurnLink(ctx context.Context, name string, q TurnQuery) error {
	return h.call(ctx, http.MethodPost, linkPath(name, "turn"), q, nil)
}

// GiveUp implements Failover.
func (h *HTTP) GiveUp(ctx context.Context, name string, givenUp bool, by, why string) error {
	return h.call(ctx, http.MethodPost, linkPath(name, "given-up"), map[string]any{"given_up": givenUp, "by": by, "why": why}, nil)
}

// GivenUp is when and why a cluster was given up by a link.
type GivenUp struct {
	Number int64  `json:"number"` // grows from one time to the next
	Why    string `json:"why"`
}

// PeerWord is what a cluster says of another one: by which links it has given that one up, and by which links with a strict fence that one may
// take writes, for how many milliseconds from when it asked. Asking for another cluster holds up a failover from it for that long.
type PeerWord struct {
	GivenUp map[string]GivenUp `json:"links"`
	Roles   map[string]int64   `json:"roles"`
}

// PeerWord asks a cluster about the one with an id.
func (h *HTTP) PeerWord(ctx context.Context, id uint8) (word PeerWord, err error) {
	err = h.call(ctx, http.MethodGet, root+"/given-up/"+strconv.Itoa(int(id)), nil, &word)
	return word, err
}

// Yield implements Failover.
func (h *HTTP) Yield(ctx context.Context, name string, number int64, by, why string) error {
	return h.call(ctx, http.MethodPost, linkPath(name, "yield"), map[string]any{"number": number, "by": by, "why": why}, nil)
}

// RemoveLink implements Links.
func (h *HTTP) RemoveLink(ctx context.Context, name string) error {
	return h.call(ctx, http.MethodDelete, linkPath(name), nil, nil)
}

// SeedLink implements Links.
func (h *HTTP) SeedLink(ctx context.Context, name, by, why string) error {
	return h.call(ctx, http.MethodPost, linkPath(name, "seed"), map[string]any{"by": by, "why": why}, nil)
}

// ResolveLink implements Links.
func (h *HTTP) ResolveLink(ctx context.Context, name, resolution, by, why string) error {
	body := map[string]any{"resolution": resolution, "by": by, "why": why}
	return h.call(ctx, http.MethodPost, linkPath(name, "resolve"), body, nil)
}

// RenewLink has a source that was rolled back restart its streams, above a generation.
func (h *HTTP) RenewLink(ctx context.Context, name string, generation uint32) error {
	return h.call(ctx, http.MethodPost, linkPath(name, "renew"), map[string]any{"generation": generation}, nil)
}

// UnlinkTable implements Links.
func (h *HTTP) UnlinkTable(ctx context.Context, table string) error {
	return h.call(ctx, http.MethodDelete, tablePath(table, "linked"), nil, nil)
}

// ForgetRemote implements Links.
func (h *HTTP) ForgetRemote(ctx context.Context, name string) error {
	return h.call(ctx, http.MethodDelete, root+"/remotes/"+url.PathEscape(name), nil, nil)
}
