package linkrole

import (
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Upgrade corrects a table that release 0.3.0 or earlier has left writable without all its tokens: there, the token
// of any one link was enough. A cluster that an operator has promoted keeps the writes, and asks its peers for the
// tokens. Any other was a second writer, and becomes read-only.
func (t *Table) Upgrade(stored *metaapi.Table) {
	if stored.ReadOnly != "" { // the earlier release has not let this cluster write
		return
	}
	for _, k := range t.Links {
		if t.blocksWrites(k) && t.Promoted() {
			t.edit(k.Name, "upgrade", "this cluster has taken over by another link").ExemptFromToken = true
		} else if t.blocksWrites(k) {
			t.stopSecondWriter(k)
		}
	}
}

// stopSecondWriter makes this cluster read-only, and records that it has written beside the peer of k.
func (t *Table) stopSecondWriter(k *Link) {
	k = t.edit(k.Name, "upgrade", "this standby has accepted writes beside cluster "+k.Remote)
	k.ExemptFromToken, k.TwoWritersUnix = false, t.Now.Unix()
}

// writesWithoutToken reports whether this cluster is the writer only because Upgrade has exempted it from the token
// of k. An exemption for an independent source does not count.
func (t *Table) writesWithoutToken(k *Link) bool {
	isIndependent := func(other *Link) bool { return other.isPromoted() && t.isIndependentSource(k, other) }
	return k.ExemptFromToken && t.Writer() && !t.any(isIndependent)
}

// endExemption moves a token to the writer that Upgrade has exempted from it: first the holder releases the token,
// and then the writer takes it. If the holder is a writer too, the exempted one stops instead.
func (t *Table) endExemption(k *Link, peer *admin.LinkWord) {
	const reason = "an upgrade: the writer holds the tokens of all its links"
	switch {
	case peer.Claims && k.HoldsToken() && !k.HasFencedPeer() && !mayWrite(t.Role()):
		// The peer is exempt, and asks for the token (Claims). This cluster gives it up unless it
		// may write itself, or has fenced that peer off.
		t.releaseToken(k, "", reason)
	case !t.writesWithoutToken(k) || k.HasFencedPeer():
		// The remaining cases are for the exempt writer. If that has fenced the peer off, its
		// failover takes the token.
	case peer.Role == admin.RoleWriter:
		t.stopSecondWriter(k)
	case !peer.Holds && peer.Role != admin.RoleDraining:
		// The peer has released the token, and cannot regain it by undoing a drain.
		t.setToken(k.Name, Promoted, "", reason)
		t.Session(k.Name).Leases.TookOver()
	}
}
