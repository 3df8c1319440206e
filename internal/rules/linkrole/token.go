package linkrole

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// MoveToken changes a link's switchover state: one step of a switchover, a claim or a failover.
func (t *Table) MoveToken(name string, q *admin.TurnQuery) error {
	old := t.Named(name)
	switch {
	case old.Replaced:
		return admin.ReplacedError(old.Remote)
	case q.Claim:
		return t.claim(old, q)
	case q.Turn == metaapi.TurnLeaving && q.WroteMicros != 0:
		return t.askForCut(old, q.Run)
	case old.Turn == q.Turn && old.PeerFailoverID >= q.Owed && (q.Turn != metaapi.TurnLeaving || old.TokenRunID == q.Run):
		if promoted(old) {
			t.takeOverBy(old)
		}
		return nil
	case q.Owed > 0 && old.HasFencedPeer() && old.FailoverID > q.Owed: // this cluster's own failover is newer
		return nil
	}
	if err := t.checkTurn(old, q); err != nil {
		return err
	}
	turn, undone := q.Turn, old.Draining() && !old.HasFencedPeer()
	if turn == metaapi.TurnServing && undone && old.Unheld { // R1
		turn = metaapi.TurnGone
	}
	k := t.setTurn(name, turn, q.Run, Attribution(q.By, q.Why))
	if turn == metaapi.TurnLeft { // below cluster version 4, the job does not say
		k.LastWriteMicros = cmp.Or(q.WroteMicros, t.Now.Add(time.Second).UnixMicro())
	}
	if q.Owed > 0 {
		t.owe(k, q.Owed)
	}
	if promoted(k) && !undone {
		t.Session(name).Leases.TookOver()
		t.takeOverBy(k)
	}
	return nil
}

// askForCut notes that a switchover has seen the last write of every partition, which reaches a consistent
// target only with a later cut. It never takes over another run, which may have accepted writes since.
func (t *Table) askForCut(k *Link, run string) error {
	if !k.Draining() || k.TokenRunID != run {
		return fmt.Errorf("another switchover or failover has changed link %q (%s)", k.Name, k.TokenReason)
	}
	t.Session(k.Name).CutAsked = t.Now
	return nil
}

// ErrFinishing is wrapped if a failover must wait for the last step of a consistent link.
var ErrFinishing = errors.New("the table has not reached its consistent point")

func (t *Table) checkTurn(k *Link, q *admin.TurnQuery) error {
	switch {
	case !slices.Contains(metaapi.AnyTurn, q.Turn):
		return invalidf("turn %q: want leaving, left, gone or serving", q.Turn)
	case k.Draining() && q.Turn != metaapi.TurnLeaving && q.Run != "" && q.Run != k.TokenRunID:
		return fmt.Errorf("another switchover of link %q has started since (%s) and is in progress", k.Name, k.TokenReason)
	case !slices.Contains(q.If, k.Turn) && k.Turn != q.Turn, q.Epoch != 0 && q.Epoch != k.epoch():
		return fmt.Errorf("link %q is %s here since %s (%s): another switchover or failover has changed it", k.Name,
			cmp.Or(string(k.Turn), "as it was applied"), time.Unix(k.TokenChangedUnix, 0).UTC().Format(time.DateTime), k.TokenReason)
	case q.Turn == "" && k.reliedOn() && k.ReadOnly == "" && !k.HoldsToken() && (!k.Draining() || k.Unheld):
		return fmt.Errorf("link %q has a strict fence, so only one of its clusters accepts writes: apply it with direction: both first", k.Name)
	case q.Turn == metaapi.TurnLeaving && t.Writer(): // the job may be one of release 0.3.0
		return checkSameRows(k.Name, *t.describeRole(k), admin.TableRole{})
	case q.Turn == metaapi.TurnServing && k.InLastStep():
		return fmt.Errorf("link %q: %w", k.Name, ErrFinishing)
	case q.Turn == metaapi.TurnServing && k.HasFencedPeer() && t.PeerLeaseLeft(k) > 0:
		return fmt.Errorf("link %q has a strict fence, and the write lease of cluster %q lasts another %s: retry after that",
			k.Name, k.Remote, t.PeerLeaseLeft(k).Round(time.Millisecond))
	}
	return nil
}

// setTurn is the only place that moves a token; applyFence only keeps one where it is. It returns the changed link.
func (t *Table) setTurn(name string, turn metaapi.Turn, run, why string) *Link {
	for _, o := range t.Links {
		if o.ExemptFromToken && turn == metaapi.TurnGone { // a waiver lasts while this cluster is the writer
			t.put(*o).ExemptFromToken = false
		}
	}
	k := t.edit(name, "turn", cmp.Or(string(turn), "as applied")+", "+why)
	if k.HoldsToken() {
		k.doubt()
	}
	if turn == metaapi.TurnLeft || turn == metaapi.TurnGone {
		k.Handovers++
	}
	k.Unheld = turn == metaapi.TurnLeaving && (k.Unheld || !k.HoldsToken() && !k.Draining())
	k.Turn, k.TokenRunID, k.TokenChangedUnix, k.TokenReason, k.Ceded, k.ExemptFromToken, k.AwaitsUnfencing = turn, run, t.Now.Unix(), why, false, false, false
	s := t.Session(name)
	s.changed, s.CutAsked = t.Now, time.Time{}
	return k
}

// doubt withdraws this cluster's right to fail over, until the other one confirms that it holds the token (R2).
func (k *Link) doubt() {
	if k.strict() {
		k.FenceDoubt = cmp.Or(k.FenceDoubt, unconfirmed)
	}
}

// claim is one of the three steps of a claim (R1): the claimant marks its own end as gone, then the
// other end, and then takes the token if its own mark is still there.
func (t *Table) claim(k *Link, q *admin.TurnQuery) error {
	why := Attribution(q.By, q.Why)
	switch {
	case q.Run == "" || q.Turn != metaapi.TurnGone && q.Turn != metaapi.TurnServing:
		return invalidf("a claim needs a run, and the turn gone or serving")
	case k.Turn == q.Turn && k.TokenRunID == q.Run:
	case k.failedOver():
		return fmt.Errorf("link %q has failed over: run pegasus site failback --link %s first", k.Name, k.Name)
	case q.Turn == metaapi.TurnServing && k.TokenRunID != q.Run:
		return fmt.Errorf("cluster %q is taking over too (%s): see pegasus link status %s", k.Remote, k.TokenReason, k.Name)
	case q.Turn == metaapi.TurnServing:
		t.setTurn(k.Name, q.Turn, q.Run, why)
		t.Session(k.Name).Leases.TookOver()
	case leaves(k) || keepsToken(t.Role(), k.HoldsToken()):
		return fmt.Errorf("link %q: the role of this cluster is %s, so cluster %q cannot take over: see pegasus link status %s",
			k.Name, t.Role(), k.Remote, k.Name)
	default:
		t.cede(k, q.Run, why)
	}
	return nil
}

// keepsToken reports whether a cluster refuses a claim, because it accepts writes or may do so at any time.
func keepsToken(role admin.SiteRole, holds bool) bool {
	return holds && (role == admin.RoleWriter || role == admin.RolePromoting || role == admin.RoleDraining)
}

func (t *Table) cede(k *Link, run, why string) {
	t.setTurn(k.Name, metaapi.TurnGone, run, why).Ceded = !redirects(k)
}

// takeOverBy settles the links whose tokens come with that of k.
func (t *Table) takeOverBy(k *Link) {
	for _, o := range t.Links {
		switch {
		case !t.blocks(o):
		case o.Remote == k.Remote && k.HasFencedPeer() && !o.NeedsFailback(): // the opposite one-way link
			t.setTurn(o.Name, metaapi.TurnServing, "", k.TokenReason)
		case t.independent(o, k):
			t.put(*o).ExemptFromToken = true
		}
	}
}

// independent reports whether o comes from a source that writes beside the cluster of k, as in a fan-in.
// A cluster that takes the place of the latter then writes beside that source too.
func (t *Table) independent(o, k *Link) bool {
	switch {
	case o.Turn != "" || o.Remote == k.Remote || t.publishesTo(o.Remote):
		return false
	case o.PeerFacts == nil:
		return !o.strict()
	}
	return !t.partners(o, k)
}

// partners reports whether the cluster of o has named that of k among its admin.PeerFacts.Partners.
func (t *Table) partners(o, k *Link) bool {
	return o.PeerFacts != nil && names(o.PeerFacts.Partners, t.RemoteID(k.Remote))
}

func names(list []admin.ClusterRef, id uint8) bool {
	return slices.ContainsFunc(list, func(c admin.ClusterRef) bool { return c.ID == id })
}
