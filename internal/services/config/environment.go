package config

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/basics/spelling"
)

// Kubernetes describes the services beside a container in variables that start with their names, such
// as pegasus or pegasus-meta. Pods also commonly have a variable with their node's IP address.
var ofKubernetes = regexp.MustCompile(`^PEGASUS_(.+_)?(IP|SERVICE_HOST|SERVICE_PORT(_.+)?|PORT(_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?)$`)

// maxTypoEdits is the largest distance from a key at which a variable is taken for a misspelling of it.
const maxTypoEdits = 2

// protective matches the names that may be meant to turn on access control or encryption.
var protective = regexp.MustCompile(`SECUR|TLS|SSL|AUTH(_|$|N|Z|ENT|ORI)|ENCRYPT|^BACKUP_.*KEY`)

// CheckEnvironment judges the variables that have our prefix but are no key of any role. Scripts and
// other programs use the prefix too, as in PEGASUS_VERSION. So a name that only resembles a key gets a
// warning. A misspelled key is an error, and for a node so is a name whose loss could leave it unprotected.
func CheckEnvironment(environ []string, forNode bool) (warnings []string, _ error) {
	known := []string{strings.TrimPrefix(EnvServerFile, EnvPrefix), strings.TrimPrefix(EnvClientFile, EnvPrefix)}
	for _, field := range slices.Concat(Fields(DefaultClient()), Fields(DefaultServer())) {
		known = append(known, strings.TrimPrefix(field.Env, EnvPrefix))
	}
	var errs []error
	for _, entry := range environ {
		variable, _, _ := strings.Cut(entry, "=")
		name, ours := strings.CutPrefix(variable, EnvPrefix)
		if !ours || slices.Contains(known, name) || ofKubernetes.MatchString(variable) {
			continue
		}
		name = strings.ToUpper(name)
		near := spelling.Nearest(name, known)
		misspelled := near != "" && spelling.Edits(name, near) <= maxTypoEdits
		similar := slices.DeleteFunc(slices.Clone(known), func(key string) bool { return !resembles(name, key) })
		section, _, _ := strings.Cut(name, "_")
		if !misspelled && len(similar) > 0 {
			near = slices.MinFunc(similar, func(a, b string) int { return spelling.Edits(name, a) - spelling.Edits(name, b) })
		}
		hint := ": see docs/reference/config.md"
		if misspelled || len(similar) > 0 {
			hint = ", did you mean " + EnvPrefix + near + "?"
		}
		switch {
		case misspelled:
			errs = append(errs, fmt.Errorf("environment: unknown key %s%s", variable, hint))
		case forNode && protective.MatchString(name):
			errs = append(errs, fmt.Errorf("environment: unknown key %s, which would not protect this node: "+
				"unset the variable, and set the keys of security, tls or backup in docs/reference/config.md", variable))
		case len(similar) > 0 || slices.ContainsFunc(known, func(key string) bool { return strings.HasPrefix(key, section+"_") }):
			warnings = append(warnings, fmt.Sprintf("environment: %s is no configuration key, and has no effect%s", variable, hint))
		}
	}
	return warnings, errors.Join(errs...)
}

// resembles reports whether name is key, with or without its section, apart from underscores or from
// words that one of the two has at its end.
func resembles(name, key string) bool {
	_, short, _ := strings.Cut(key, "_")
	return slices.ContainsFunc([]string{key, short}, func(key string) bool {
		return strings.ReplaceAll(name, "_", "") == strings.ReplaceAll(key, "_", "") ||
			strings.HasPrefix(name, key+"_") || strings.HasPrefix(key, name+"_")
	})
}
