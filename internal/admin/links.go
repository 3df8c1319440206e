package admin

import (
	"context"
	"net/http"
	"strconv"
	"strings"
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
	ResolveLink(ctx context.Context, name string, q Resolve) error
	// RemovedLinks says how tables received rows before their links were removed.
	RemovedLinks(ctx context.Context) ([]RemovedLink, error)
	// TurnLink says who serves the clients of the link's table.
	TurnLink(ctx context.Context, name string, q TurnQuery) error
	// UnlinkTable lets a table without links delete rows for good again.
	UnlinkTable(ctx context.Context, table string) error
	// ForgetRemote gives the id of a cluster without links free.
	ForgetRemote(ctx context.Context, name string) error
}

// Failover is what a cluster is told of another that is lost, and of itself when it was.
type Failover interface {
	// GiveUp has a link take nothing more of what the other cluster sends, or hear it again.
	GiveUp(ctx context.Context, name string, givenUp bool, by, why string) error
	// Yield has this cluster give way to the other, which had given it up: what it wrote that the other never got is replaced.
	// number is the other's Link.GivenUps.
	Yield(ctx context.Context, name string, number int64, by, why string) error
}

func linkPath(name string, more ...string) string {
	return root + "/links/" + strings.Join(append([]string{segment(name)}, more...), "/")
}

// Links implements Links.
func (h *HTTP) Links(ctx context.Context) ([]Link, error) {
	var answer LinkList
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
	var answer RemoteList
	err := h.call(ctx, http.MethodGet, root+"/remotes", nil, &answer)
	return answer.Remotes, err
}

// ApplyLinks implements Links.
func (h *HTTP) ApplyLinks(ctx context.Context, set LinkSet) ([]LinkChange, error) {
	var answer ChangeList
	err := h.call(ctx, http.MethodPut, root+"/links", set, &answer)
	if lacksField(err, "decided_for") {
		set.DecidedFor = nil
		err = h.call(ctx, http.MethodPut, root+"/links", set, &answer)
	}
	return answer.Changes, err
}

// PauseLink implements Links.
func (h *HTTP) PauseLink(ctx context.Context, name, by, why string) error {
	return h.call(ctx, http.MethodPost, linkPath(name, "pause"), Because{by, why}, nil)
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
	return h.call(ctx, http.MethodPost, linkPath(name, "given-up"), GiveUp{GivenUp: givenUp, Because: Because{by, why}}, nil)
}

// LiftFence ends the failover with a number, and no later one. It needs cluster version 4.
func (h *HTTP) LiftFence(ctx context.Context, name string, number int64, because Because) error {
	return h.call(ctx, http.MethodPost, linkPath(name, "given-up"), GiveUp{Number: number, Because: because}, nil)
}

// PeerWord asks a cluster about the one with an id.
func (h *HTTP) PeerWord(ctx context.Context, id uint8) (word PeerWord, err error) {
	err = h.call(ctx, http.MethodGet, root+"/given-up/"+strconv.Itoa(int(id)), nil, &word)
	return word, err
}

// Yield implements Failover.
func (h *HTTP) Yield(ctx context.Context, name string, number int64, by, why string) error {
	return h.call(ctx, http.MethodPost, linkPath(name, "yield"), Yield{number, Because{by, why}}, nil)
}

// RemoveLink implements Links.
func (h *HTTP) RemoveLink(ctx context.Context, name string) error {
	return h.call(ctx, http.MethodDelete, linkPath(name), nil, nil)
}

// SeedLink implements Links.
func (h *HTTP) SeedLink(ctx context.Context, name, by, why string) error {
	return h.call(ctx, http.MethodPost, linkPath(name, "seed"), Because{by, why}, nil)
}

// ResolveLink implements Links.
func (h *HTTP) ResolveLink(ctx context.Context, name string, q Resolve) error {
	err := h.call(ctx, http.MethodPost, linkPath(name, "resolve"), q, nil)
	if lacksField(err, "decided_for") {
		q.DecidedFor = nil
		err = h.call(ctx, http.MethodPost, linkPath(name, "resolve"), q, nil)
	}
	return err
}

// RenewLink has a source that was rolled back restart its streams, above a generation.
func (h *HTTP) RenewLink(ctx context.Context, name string, generation uint32) error {
	return h.call(ctx, http.MethodPost, linkPath(name, "renew"), Renew{generation}, nil)
}

// UnlinkTable implements Links.
func (h *HTTP) UnlinkTable(ctx context.Context, table string) error {
	return h.call(ctx, http.MethodDelete, tablePath(table, "linked"), nil, nil)
}

// ForgetRemote implements Links.
func (h *HTTP) ForgetRemote(ctx context.Context, name string) error {
	return h.call(ctx, http.MethodDelete, root+"/remotes/"+segment(name), nil, nil)
}
