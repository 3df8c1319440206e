package linkrole

import (
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Up to release 0.3.0, a table accepted writes if it held the token of any one link.

// Upgrade corrects a table whose stored descriptor accepts writes without all tokens. A cluster that an
// operator has promoted keeps the writes, and asks for the tokens. Any other was a second writer.
func (t *Table) Upgrade(stored *metaapi.Table) {
	if stored.ReadOnly != "" {
		return
	}
	for _, k := range t.Links {
		if t.blocks(k) && t.Promoted() {
			t.edit(k.Name, "upgrade", "this cluster has taken over by another link").ExemptFromToken = true
		} else if t.blocks(k) {
			t.demote(k)
		}
	}
}

func (t *Table) demote(k *Link) {
	k = t.edit(k.Name, "upgrade", "this standby has accepted writes beside cluster "+k.Remote)
	k.ExemptFromToken, k.TwoWritersUnix = false, t.Now.Unix()
}

// lacksToken reports whether only Upgrade lets this cluster write without a link's token.
func (t *Table) lacksToken(k *Link) bool {
	return k.ExemptFromToken && t.Writer() && !t.any(func(o *Link) bool { return promoted(o) && t.independent(k, o) })
}

// settleWaiver moves such a token to the writer, or demotes that if the holder is a writer too.
func (t *Table) settleWaiver(k *Link, w *admin.LinkWord) {
	const why = "an upgrade: the writer holds the tokens of all its links"
	switch {
	case w.Claims && k.HoldsToken() && !k.HasFencedPeer() && !keepsToken(t.Role(), true):
		t.cede(k, "", why)
	case !t.lacksToken(k) || k.HasFencedPeer():
	case w.Role == admin.RoleWriter:
		t.demote(k)
	case !w.Holds && w.Role != admin.RoleDraining:
		t.setTurn(k.Name, metaapi.TurnServing, "", why)
		t.Session(k.Name).Leases.TookOver()
	}
}
