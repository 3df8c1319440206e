package takeover

import (
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Uneven is a kind of client that only some nodes of one cluster admit. Any node may come to lead any partition, so
// such clients work only until a leader moves.
type Uneven struct {
	Key, Clients       string
	Admitting, Lacking []uint32
	// Seen is set if a running node has served such a client. Its absence proves nothing, because a restart forgets them.
	Seen bool
}

// UnevenAmong compares the nodes of one cluster with each other.
func UnevenAmong(nodes []admin.NodeSettings) (list []Uneven) {
	add := func(u Uneven, admits func(admin.NodeSettings) bool) {
		for _, n := range nodes {
			if admits(n) {
				u.Admitting = append(u.Admitting, n.Node)
			} else {
				u.Lacking = append(u.Lacking, n.Node)
			}
		}
		if len(u.Admitting) > 0 && len(u.Lacking) > 0 {
			list = append(list, u)
		}
	}
	for _, ca := range accepted(admin.SiteSettings{Nodes: nodes}) {
		u := Uneven{Key: keyClientCA, Clients: "client certificates from the CA " + ca}
		for _, n := range nodes {
			for _, issuers := range n.Certificates {
				u.Seen = u.Seen || slices.Contains(issuers, ca) && slices.Contains(n.ClientCAs, ca)
			}
		}
		add(u, func(n admin.NodeSettings) bool { return slices.Contains(n.ClientCAs, ca) })
	}
	optional := func(n admin.NodeSettings) bool { return n.Values[keyRequired] != "true" }
	add(Uneven{Key: keyRequired, Clients: "clients without TLS"}, optional)
	if !slices.ContainsFunc(nodes, optional) {
		add(Uneven{Key: keyPlaintext, Clients: "clients without TLS"}, func(n admin.NodeSettings) bool { return n.Values[keyPlaintext] != "" })
	}
	add(Uneven{Key: keyKeytab, Clients: "clients with Kerberos"}, func(n admin.NodeSettings) bool { return n.Values[keyKeytab] != "" })
	return list
}

// Remedy says how the nodes of a cluster come to admit the same clients.
func (u Uneven) Remedy(cluster string) string {
	switch u.Key {
	case keyClientCA:
		return "append that CA from " + u.Key + " of " + cluster + " to the same file on the nodes that refuse it, or remove it from all"
	case keyKeytab:
		return "configure " + u.Key + " alike on all nodes, and restart those that you change"
	}
	return "configure " + u.Key + " alike on all nodes, and send them SIGHUP"
}

// Risks reports whether the loss of some nodes could move a leader to one that refuses the clients.
func (u Uneven) Risks(lost []uint32) bool {
	return slices.ContainsFunc(u.Admitting, func(node uint32) bool { return slices.Contains(lost, node) }) &&
		slices.ContainsFunc(u.Lacking, func(node uint32) bool { return !slices.Contains(lost, node) })
}
