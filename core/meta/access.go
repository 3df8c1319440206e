package meta

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

// The control plane stores grants and tokens, and distributes them to the nodes. It does not
// enforce them: requests are authorized before they get here.

func (s *Service) accessRoutes(a api) {
	get(a, admin.PolicyRoute, func(l *leading, _ *http.Request) (access.Policy, outcome) {
		policy, _ := l.state.policy.Apply(access.Change{}) // with empty lists in place of null
		policy.RememberRevoked(l.state.revokedTokens())
		return policy, done
	})
	change(a, admin.ChangePolicyRoute, apiChangePolicy)
}

func apiChangePolicy(tx *tx, _ *http.Request, c access.Change) (admin.PolicyRevision, outcome) {
	if err := tx.l.requireVersion(metaapi.Version2, "a grant or token"); err != nil {
		return admin.PolicyRevision{}, failed(wire.ErrInvalidVersion, "%v", err)
	}
	if len(c.RevokeCertificates) > 0 { // a node of an earlier release would go on accepting them
		if err := tx.l.requireVersion(metaapi.Version3, "revoking a certificate"); err != nil {
			return admin.PolicyRevision{}, failed(wire.ErrInvalidVersion, "%v", err)
		}
	}
	next, err := tx.state().policy.Apply(c)
	if err != nil {
		return admin.PolicyRevision{}, failed(wire.ErrInvalidParameters, "%v", err)
	}
	tx.unlist(c.Unlist)
	pair := &tx.links().PairRequest
	pair.UnlistedUsers, pair.RevokedPrincipals = c.Unlist, c.RevokePrincipals
	return admin.PolicyRevision{Revision: tx.putPolicy(next)}, done
}

// putPolicy stages a policy with a new revision, which it returns.
func (tx *tx) putPolicy(next access.Policy) int64 {
	if tx.state().version.Acknowledged >= metaapi.Version4 {
		ids := tx.state().revokedTokens()
		for _, t := range added(next.Tokens, tx.state().policy.Tokens) {
			ids = append(ids, t.ID())
		}
		next.RememberRevoked(ids)
	}
	next.Revision = max(next.Revision+1, tx.now.UnixMilli()) // so it also grows across a rebuild
	tx.stage(rowAccess, put(rowAccess, encodeRow(next)), func(st *state) { st.policy = next })
	return next.Revision
}

// revokedTokens lists the ids of revoked tokens. Below cluster version 4, only events record them.
func (s *state) revokedTokens() []string {
	return slices.Concat(s.policy.RevokedTokens, admin.RevokedTokens(s.events.list))
}

// accessFeed caches the snapshot of one leadership.
type accessFeed struct {
	snapshot *access.Snapshot // nil = not built yet
	outdated chan struct{}    // closed when snapshot is dropped
}

// written drops the snapshot if a durable tx may have changed it.
func (f *accessFeed) written(tx *tx) {
	for name := range tx.index {
		switch rowKind(name) {
		case rowAccess, rowTables, rowLinks, rowRemotes, rowPair:
			f.drop()
		}
	}
}

func (f *accessFeed) drop() {
	if f.snapshot != nil {
		close(f.outdated)
		*f = accessFeed{}
	}
}

func (f *accessFeed) current(st *state) accessFeed {
	if f.snapshot != nil {
		return *f
	}
	s := &access.Snapshot{
		Policy: st.policy, Tables: map[int32]access.Table{}, Links: map[string]access.Link{}, Remotes: map[uint8]string{},
	}
	s.NodeCAs, s.FormerCAs = st.NodeCAs()
	s.RemoteMetas = st.remoteMetas()
	for id, t := range st.tables {
		if t.Status != metaapi.TableDropped {
			s.Tables[id] = access.Table{Name: t.Name, AllowedUsers: allowedUsers(t)}
		}
	}
	for name, k := range st.Links {
		s.Links[name] = access.Link{Table: k.TableID, Remote: k.Remote}
	}
	for name, r := range st.Remotes {
		s.Remotes[r.ID] = name
	}
	s.Tag = fmt.Sprintf("%.16x", sha256.Sum256(encodeRow(s)))
	*f = accessFeed{s, make(chan struct{})}
	return *f
}

func allowedUsers(t *metaapi.Table) []string {
	return access.AllowedUsers(t.Envs[access.AllowedUsersEnv])
}

// unlist removes names from the allowed users of all tables. A dropped table may be recalled.
func (tx *tx) unlist(names []string) {
	tx.editAllowedUsers(func(_ int32, users []string) []string {
		return slices.DeleteFunc(users, func(user string) bool { return slices.Contains(names, user) })
	})
}

// editAllowedUsers changes the lists of all tables. A list that has become empty allows nobody.
func (tx *tx) editAllowedUsers(edit func(table int32, users []string) []string) {
	for _, id := range tx.state().tableIDs() {
		old := tx.state().tables[id]
		if left := edit(id, allowedUsers(old)); !slices.Equal(left, allowedUsers(old)) {
			t := *old
			t.Envs = map[string]string{}
			maps.Copy(t.Envs, old.Envs)
			t.Envs[access.AllowedUsersEnv] = cmp.Or(strings.Join(left, ","), access.Nobody)
			tx.putTable(&t)
		}
	}
}

// AwaitAccess returns the snapshot as soon as its tag differs from the caller's. If ctx ends first,
// the result has only that tag. A member that does not lead returns a *metaapi.NotLeaderError.
func (s *Service) AwaitAccess(ctx context.Context, tag string) (*access.Snapshot, error) {
	for {
		var feed accessFeed
		if out := s.view(func(l *leading) outcome { feed = l.access.current(l.state); return done }); !out.ok() {
			return nil, s.notLeader()
		}
		if feed.snapshot.Tag != tag {
			return feed.snapshot, nil
		}
		select {
		case <-feed.outdated:
		case <-ctx.Done():
			return &access.Snapshot{Tag: tag}, nil
		}
	}
}

// Forward redirects an API request as a follower would, without acting on it.
func (s *Service) Forward(w http.ResponseWriter, r *http.Request) {
	s.respond(w, r, nil, failed(wire.ErrForwardToOthers, "this member does not lead the control plane"))
}
