package links

import (
	"cmp"
	"fmt"
)

// NoteChange adds the events for a staged row of a link. old is nil if the link is new.
func (tx *Tx) NoteChange(old, k *Link) {
	note := func(action, what string) {
		tx.write.Event("link", k.Name, action, []string{k.Table}, "link %s %s", k.Name, what)
	}
	if old == nil {
		note("created", fmt.Sprintf("was created, for table %s and cluster %s", k.Table, k.Remote))
		return
	}
	tx.noteAutomaticChanges(old, k)
	if !sameJSON(old.LinkPart, k.LinkPart) {
		note("changed", "was changed")
	}
	if old.Paused != k.Paused {
		note(PauseChange(k.Paused))
	}
	if old.FailoverID != k.FailoverID || old.FenceReason != k.FenceReason {
		if k.HasFencedPeer() {
			note("failover", fmt.Sprintf("failed over from cluster %s: %s", k.Remote, k.FenceReason))
		} else {
			note("unfenced", "accepts the writes of cluster "+k.Remote+" again")
		}
	}
	if state := k.Token.SwitchoverState(); state != old.Token.SwitchoverState() {
		note("switchover", fmt.Sprintf("is in switchover state %s: %s", cmp.Or(string(state), "none"), k.TokenReason))
	}
	switch { // a failback and a resolution include a resync, which gets no event of its own
	case old.FailbackID != k.FailbackID:
		note("failback", "rolls back the writes that cluster "+k.Remote+" never received")
	case k.Resolution != "" && (old.Resolution != k.Resolution || old.ResolutionSyncID != k.ResolutionSyncID):
		note("resolved", "was resolved: "+string(k.Resolution)+" the rows that its source has lost")
	case old.SyncID != k.SyncID:
		note("resync", "starts a resync")
	}
}

// noteAutomaticChanges records the transitions that no operator has asked for as events.
func (tx *Tx) noteAutomaticChanges(old, k *Link) {
	if k.TwoWritersUnix > old.TwoWritersUnix {
		tx.write.Event("link", k.Name, "two-writers", []string{k.Table}, "table %s had TWO WRITERS until now: an earlier release let this standby "+
			"accept writes beside cluster %s. Compare the copies with pegasus link verify", k.Table, k.Remote)
	}
	if k.ThirdFailover != nil && k.ThirdFailover != old.ThirdFailover {
		tx.write.Event("link", k.Name, "follows", []string{k.Table}, "link %s stops until the failback: cluster %s has taken over from %s",
			k.Name, k.ThirdFailover.By, k.Remote)
	}
	if k.NeedsFailback() && !old.NeedsFailback() {
		tx.log.Warn("another cluster took a table over while this one was unreachable: run pegasus site failback --link LINK, which rolls back "+
			"writes that were not replicated", "link", k.Name, "cluster", k.Remote)
	}
}

// PauseChange describes for an event that something is now paused for the reason why, or is resumed if why is "".
func PauseChange(why string) (action, what string) {
	if why == "" {
		return "resumed", "was resumed"
	}
	return "paused", "was paused: " + why
}
