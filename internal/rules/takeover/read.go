package takeover

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

// Site is a cluster that can be asked.
type Site struct {
	Name string
	routes.Sender
}

// Check reads both clusters, and returns what Compare finds.
func Check(ctx context.Context, writer, standby Site) ([]admin.Finding, error) {
	var settings [2]admin.SiteSettings
	for i, site := range []Site{writer, standby} {
		var err error
		settings[i], err = admin.SiteSettingsRoute.Call(ctx, site, nil)
		// A secured cluster of an earlier release denies the route that it lacks. Whoever may list links may read it.
		if admin.Refused(err, http.StatusNotFound) || admin.Refused(err, http.StatusForbidden) {
			return []admin.Finding{Uncompared(site.Name)}, nil
		}
		if err != nil {
			return nil, fmt.Errorf("cluster %s: %w", site.Name, err)
		}
		settings[i].Cluster = site.Name
	}
	return Compare(settings[0], settings[1]), nil
}

// Applications returns admin.SiteSettings.Applications. It leaves out networks, which have no credentials, and the names
// that may be Kerberos principals, unless they have presented a certificate.
func Applications(policy *access.Snapshot, tables []string, nodes []admin.NodeSettings, now time.Time) map[string]bool {
	kerberos := slices.ContainsFunc(nodes, func(n admin.NodeSettings) bool { return n.Values[keyKeytab] != "" })
	names := map[string]bool{}
	add := func(name string, mayBeKerberos bool) {
		seen := len(presented(name, admin.SiteSettings{Nodes: nodes})) > 0
		if _, err := netip.ParsePrefix(name); err != nil && name != access.Nobody && (seen || !kerberos || !mayBeKerberos) {
			names[name] = slices.ContainsFunc(policy.Policy.Tokens, func(t access.Token) bool { return t.Principal == name && t.ValidAt(now) })
		}
	}
	for _, g := range policy.Policy.Grants {
		if g.Role == access.Admin || (g.Role == access.Read || g.Role == access.Write) && slices.ContainsFunc(tables, g.Covers) {
			add(g.Principal, strings.Contains(g.Principal, "@"))
		}
	}
	for _, t := range policy.Tables {
		for _, name := range t.AllowedUsers {
			if slices.Contains(tables, t.Name) {
				add(name, true)
			}
		}
	}
	return names
}
