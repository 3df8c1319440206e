package security

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// heldAccess is all that a name may do, from every source.
type heldAccess struct {
	Principal string         `json:"principal"`
	Grants    []access.Grant `json:"grants"`
	// Of a network: the grants of other networks that contain some or all of its addresses.
	Overlapping  []access.Grant `json:"overlapping_grants"`
	ListedIn     []string       `json:"allowed_users_of"` // tables, also dropped ones
	ExcludedFrom []string       `json:"excluded_from"`    // tables whose allowed_users override its grants
	AdminOnNodes []uint32       `json:"admin_on_nodes"`   // by security.admins
	Tokens       []string       `json:"tokens"`           // ids
	Revoked      []string       `json:"revoked_certificates"`
	Warnings     []string       `json:"warnings"`

	listedAs   []string
	unenforced []uint32 // nodes that serve callers without a role
}

func readAccess(ctx context.Context, c app.Cluster, name string) (*heldAccess, error) {
	policy, err := c.Policy(ctx)
	if err != nil {
		return nil, err
	}
	tables, err := c.Tables(ctx, true)
	if err != nil {
		return nil, err
	}
	survey, err := health.TakeSurvey(ctx, c)
	if err != nil {
		return nil, err
	}
	h := &heldAccess{
		Principal: name, listedAs: survey.ListedAs(name), AdminOnNodes: append([]uint32{}, survey.ConfiguredAdmin(name)...),
		Grants:      slices.DeleteFunc(slices.Clone(policy.Grants), func(g access.Grant) bool { return g.Principal != name }),
		Overlapping: slices.DeleteFunc(policy.Grants, func(g access.Grant) bool { return !overlap(name, g.Principal) }),
		ListedIn:    []string{}, ExcludedFrom: []string{}, Tokens: []string{}, Revoked: []string{}, Warnings: []string{},
	}
	for _, t := range policy.Tokens {
		if t.Principal == name {
			h.Tokens = append(h.Tokens, t.ID())
		}
	}
	for _, cert := range policy.Revoked {
		if cert.Principal == name {
			h.Revoked = append(h.Revoked, cert.Serial)
		}
	}
	for _, t := range tables {
		switch users := access.AllowedUsers(t.Envs[access.AllowedUsersEnv]); {
		case slices.ContainsFunc(users, func(user string) bool { return slices.Contains(h.listedAs, user) }):
			if t.Dropped != nil {
				t.Name += " (dropped)"
			}
			h.ListedIn = append(h.ListedIn, t.Name)
		case len(users) > 0 && t.Dropped == nil && slices.ContainsFunc(h.Grants, func(g access.Grant) bool { return g.Role != access.Backup && g.Covers(t.Name) }):
			h.ExcludedFrom = append(h.ExcludedFrom, t.Name)
		}
	}
	if h.unenforced = survey.NotEnforcing(); len(h.unenforced) > 0 {
		h.Warnings = append(h.Warnings, fmt.Sprintf("nodes %v let anyone do anything, because their security.mode is not enforce", h.unenforced))
	}
	if _, silent := survey.Behind(0); len(silent) > 0 {
		h.Warnings = append(h.Warnings, fmt.Sprintf("the security.admins of nodes %v are unknown, because they did not answer", silent))
	}
	return h, nil
}

func overlap(a, b string) bool {
	x, _ := netip.ParsePrefix(a) // one that is no network overlaps with nothing
	y, _ := netip.ParsePrefix(b)
	return a != b && x.Overlaps(y)
}

func (h *heldAccess) Table() render.Table {
	t := render.Table{Columns: []string{"ROLE", "ON", "FROM"}, Empty: h.Principal + " has no role"}
	if len(h.AdminOnNodes) > 0 {
		t.Rows = append(t.Rows, []string{string(access.Admin), "the cluster", fmt.Sprintf("security.admins of nodes %v, for a certificate", h.AdminOnNodes)})
	}
	for _, row := range grantList(h.Grants).Table().Rows {
		t.Rows = append(t.Rows, []string{row[1], cmp.Or(row[2], "the cluster"), "a grant"})
	}
	for _, row := range grantList(h.Overlapping).Table().Rows {
		t.Rows = append(t.Rows, []string{row[1], cmp.Or(row[2], "the cluster"), "a grant to " + row[0]})
	}
	for _, table := range h.ListedIn {
		t.Rows = append(t.Rows, []string{"read, write", table, "env " + access.AllowedUsersEnv})
	}
	var notes []string
	for _, note := range []struct {
		label string
		list  []string
	}{{"its grants of read and write do not apply to", h.ExcludedFrom}, {"tokens", h.Tokens}, {"revoked certificates", h.Revoked}} {
		if len(note.list) > 0 {
			notes = append(notes, note.label+": "+strings.Join(note.list, ", "))
		}
	}
	for _, warning := range h.Warnings {
		notes = append(notes, "warning: "+warning)
	}
	t.Note = strings.Join(notes, "\n")
	return t
}

func newAccessCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use: "access PRINCIPAL", Short: "List everything that a principal may do, from every source", Args: cobra.ExactArgs(1),
		Long: `List a principal's grants, the tables whose allowed_users name it, the nodes whose security.admins do,
its tokens, and its revoked certificates. For a network, also list the grants of those that overlap it.`,
		Example: "  pegasus security access shop",
		RunE: a.Show(func(ctx context.Context, c app.Cluster, args []string) (render.Tabler, error) {
			if err := access.CheckPrincipal(args[0]); err != nil {
				return nil, app.Usagef("%v", err)
			}
			return readAccess(ctx, c, args[0])
		}),
	}
}
