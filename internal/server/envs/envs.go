// Package envs combines the data server's parsers for table settings (envs) with the control
// plane's knowledge of their effect. It provides the control plane's validation rules and the CLI's
// warnings. Its tests generate docs/reference/envs.md.
package envs

import (
	"fmt"
	"io"

	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/node/env"
	"github.com/pegasuskv/pegasus/internal/basics/spelling"
	"github.com/pegasuskv/pegasus/internal/rules/spread"
)

// Rules are the settings that the control plane may be asked to store.
func Rules() []meta.EnvRule {
	var rules []meta.EnvRule
	for _, k := range env.Keys() {
		rule := meta.EnvRule{Name: k.Name, Type: k.Type, Limitation: k.Limitation, Sample: k.Sample, Check: k.Check}
		switch k.Name { // earlier releases would refuse to restore a backup that has one of these
		case env.RecoveryPointObjective:
			rule.Version = metaapi.Version3
		case spread.HomeSitesEnv, spread.AllowMajorityEnv:
			rule.Version = metaapi.Version4
		}
		rules = append(rules, rule)
	}
	return rules
}

// DidYouMean returns the end of a message that suggests an env for a mistyped name, or "".
func DidYouMean(name string) string {
	var names []string
	for _, k := range env.Keys() {
		if k.Name == name {
			return ""
		}
		names = append(names, k.Name)
	}
	return spelling.DidYouMean(name, names)
}

// WarnNoEffect writes a warning for each of these envs that is stored but has no effect.
func WarnNoEffect(w io.Writer, set map[string]string) {
	for _, e := range meta.Envs(Rules()) {
		if _, ok := set[e.Name]; ok && e.Effect == meta.NoEffect {
			fmt.Fprintf(w, "pegasus: env %s has no effect (%s); it is stored for compatibility with Apache Pegasus\n",
				e.Name, e.Note)
		}
	}
}
