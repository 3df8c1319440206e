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

// CheckEnvironment judges the variables that have our prefix but are no key of any role. Scripts and
// other programs use the prefix too, as in PEGASUS_VERSION. So only a misspelled key is an error. A
// name that has a key's section, or is a key without its section, gets a warning.
func CheckEnvironment(environ []string) (warnings []string, _ error) {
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
		near, hint := spelling.Nearest(name, known), ""
		if near != "" {
			hint = ", did you mean " + EnvPrefix + near + "?"
		}
		section, _, _ := strings.Cut(name, "_")
		switch {
		case near != "" && spelling.Edits(name, near) <= maxTypoEdits:
			errs = append(errs, fmt.Errorf("environment: unknown key %s%s", variable, hint))
		case slices.ContainsFunc(known, func(key string) bool { return strings.HasPrefix(key, section+"_") || strings.HasSuffix(key, "_"+name) }):
			warnings = append(warnings, fmt.Sprintf("environment: %s is no configuration key, and is ignored%s", variable, hint))
		}
	}
	return warnings, errors.Join(errs...)
}
