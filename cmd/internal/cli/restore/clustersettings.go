package restore

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/basics/yamltext"
)

// settings is what becomes of all that a backup has beside tables.
type settings struct {
	*manifest.Manifest
	roles      access.Change
	protection protectionPlan
	said       string // continues the backup's ID
}

// settingsOf plans the settings. It refuses a new folder that cannot work, before anything is restored.
func (f *clusterFlags) settingsOf(ctx context.Context, a *app.App, c app.Cluster, m *manifest.Manifest) (_ *settings, err error) {
	set := &settings{Manifest: m}
	if set.roles, set.said, err = policyOf(m, f.grants, *f.dryRun); err != nil {
		return nil, err
	}
	if len(set.roles.Grant) > 0 {
		a.Warn(fmt.Sprintf("the grants are those of %s, so access that was revoked since returns: repeat those revocations", app.Stamp(m.ID.Time())))
	}
	plan, err := planProtection(m, f.moves)
	if err != nil {
		return nil, err
	}
	set.said = restOf(m, f.linksFile, f.schedules) + set.said + plan.said
	if f.schedules {
		set.protection = plan
	}
	return set, set.protection.check(ctx, c)
}

// olderSettings warns that the settings are those of m, which may be nil, because a later backup is damaged.
func olderSettings(m *manifest.Manifest, damaged manifest.ID) string {
	if m == nil {
		return fmt.Sprintf("backup %s is damaged, and may have had grants, schedules and links: try another copy of the folder", damaged)
	}
	return fmt.Sprintf("backup %s is damaged, so grants, schedules and links are those of the OLDER backup %s. With --grants, "+
		"ACCESS THAT WAS REVOKED SINCE RETURNS: use another copy of the folder, or repeat every change since %s", damaged, m.ID, app.Stamp(m.ID.Time()))
}

// addLaterRevocations gives a backup, or nil, the revoked certificates of the newest one. A revocation is
// for good, whichever time is restored.
func (f *clusterFlags) addLaterRevocations(ctx context.Context, a *app.App, s *store.Store, m *manifest.Manifest) error {
	if m == nil || !f.grants {
		return nil
	}
	last, damaged, err := restore.LastSettings(ctx, s, archive.Newest)
	if len(damaged) > 0 && last != nil {
		a.Warn(fmt.Sprintf("certificates that were revoked between backup %s and the damaged %s are VALID AGAIN: revoke them once more", last.ID, damaged[0]))
	}
	if err != nil || last == nil || len(last.RevokedCertificates) == 0 {
		return err
	}
	var all []json.RawMessage
	for _, of := range []*manifest.Manifest{m, last} {
		var own []json.RawMessage
		if err := json.Unmarshal(of.RevokedCertificates, &own); err != nil && len(of.RevokedCertificates) > 0 {
			return fmt.Errorf("revoked certificates of backup %s: %w", of.ID, err)
		}
		for _, one := range own {
			if !slices.ContainsFunc(all, func(o json.RawMessage) bool { return bytes.Equal(o, one) }) {
				all = append(all, one)
			}
		}
	}
	m.RevokedCertificates, err = json.Marshal(all)
	return err
}

func (f *clusterFlags) restoreSettings(ctx context.Context, a *app.App, c app.Cluster, set *settings) error {
	if err := restoreLinks(a, set.Manifest, f.linksFile); err != nil {
		return err
	}
	if err := set.restoreRoles(ctx, a, c); err != nil {
		return err
	}
	if err := set.protection.create(ctx, c); err != nil {
		return err
	}
	if set.ID != "" && set.said != "" {
		fmt.Fprintf(a.Stderr, "backup %s%s\n", set.ID, set.said)
	}
	return nil
}

func (s *settings) restoreRoles(ctx context.Context, a *app.App, c app.Cluster) error {
	if len(s.roles.Grant)+len(s.roles.RevokeCertificates) == 0 {
		return nil
	}
	if err := a.ChangePolicy(ctx, c, s.roles); err != nil {
		return fmt.Errorf("restore the grants: %w", err)
	}
	return nil
}

// checkSettings is the dry run of restoreSettings.
func (f *clusterFlags) checkSettings(ctx context.Context, a *app.App, c app.Cluster, set *settings) error {
	if f.linksFile != "" && len(set.Links) > 0 {
		if err := app.CheckNewFile(f.linksFile); err != nil {
			return app.Preconditionf("--links: %v", err)
		}
	}
	return a.CheckRequest(ctx, c, func(ctx context.Context) error { return set.restoreRoles(ctx, a, c) })
}

// restOf says what becomes of that which a backup has beside tables, "" if it has nothing.
func restOf(m *manifest.Manifest, linksFile string, schedules bool) (text string) {
	switch {
	case len(m.Links) > 0 && linksFile != "":
		text += fmt.Sprintf("; its links are written to %s: correct the addresses, then run pegasus link apply -f %s", linksFile, linksFile)
	case len(m.Links) > 0:
		text += "; it also has links, which --links FILE writes to a file"
	}
	switch n := len(m.Schedules); {
	case n > 0 && schedules:
		text += fmt.Sprintf("; its schedules (%d) are created, paused unless --move gives them a folder", n)
	case n > 0:
		text += fmt.Sprintf("; it also has %s, which --schedules creates", units.Plural(n, "schedule"))
	}
	return text
}

// policyOf is grantsOf with the revoked certificates, which the grants would otherwise revive.
func policyOf(m *manifest.Manifest, wanted, list bool) (c access.Change, text string, err error) {
	if c.Grant, text, err = grantsOf(m, wanted, list); err != nil || !wanted || len(m.RevokedCertificates) == 0 {
		return c, text, err
	}
	if err := json.Unmarshal(m.RevokedCertificates, &c.RevokeCertificates); err != nil {
		return c, "", fmt.Errorf("revoked certificates of backup %s: %w", m.ID, err)
	}
	return c, fmt.Sprintf("%s; its revocations of certificates (%d) are restored", text, len(c.RevokeCertificates)), nil
}

// grantsOf returns the grants to restore, and continues the text of restOf.
func grantsOf(m *manifest.Manifest, wanted, list bool) (grants []access.Grant, text string, _ error) {
	if len(m.Grants) > 0 {
		if err := json.Unmarshal(m.Grants, &grants); err != nil {
			return nil, "", fmt.Errorf("grants of backup %s: %w", m.ID, err)
		}
	}
	switch {
	case len(grants) == 0 && wanted && m.Schedules != nil:
		return nil, "; it has no grants, because its cluster had none", nil
	case len(grants) == 0 && wanted:
		return nil, "; it has no grants, which only backups made with --cluster contain", nil
	case len(grants) == 0:
		return nil, "", nil
	case !wanted:
		return nil, fmt.Sprintf("; it also has %s, which --grants restores", units.Plural(len(grants), "grant")), nil
	}
	text = fmt.Sprintf("; its grants (%d) are restored, but no tokens (pegasus security token add)", len(grants))
	for _, g := range grants {
		if err := g.Check(); err != nil {
			return nil, "", fmt.Errorf("grants of backup %s: %w", m.ID, err)
		} else if list {
			text += "; " + g.String()
		}
	}
	return grants, text, nil
}

// restoreLinks writes the links of a backup to a file, and leaves one alone that is there.
func restoreLinks(a *app.App, m *manifest.Manifest, file string) error {
	if file == "" || len(m.Links) == 0 {
		return nil
	}
	text, err := yamltext.FromJSON(m.Links)
	if err != nil {
		return fmt.Errorf("links of backup %s: %w", m.ID, err)
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return app.Preconditionf("--links: %v", err)
	}
	_, err = fmt.Fprintf(f, "# Links of cluster %s as of %s. The lost cluster is listed first: set its new addresses, and its token if others need one.\n%s",
		m.Cluster.Name, app.Stamp(m.ID.Time()), text)
	return errors.Join(err, f.Close())
}
