package meta

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/spelling"
)

// EnvRule describes one table setting ("env"), as defined by the code that uses it.
type EnvRule struct {
	Name       string
	Type       string // int, bool or string, as tools show it
	Limitation string // describes the valid values to users; "" = any
	Sample     string
	Check      func(value string) error // nil = any value
	Version    metaapi.ClusterVersion   // minimum cluster version; 0 = any
}

// Effect says what setting a key does.
type Effect string

// The effects.
const (
	Effective Effect = "effective" // nodes act upon it
	NoEffect  Effect = "no effect" // stored and shown, so that existing scripts keep working
	Refused   Effect = "refused"   // rejected, because it would promise behaviour that does not exist
)

// Env is a table setting with its effect.
type Env struct {
	EnvRule
	Effect Effect
	// Note explains to users why the setting has no effect or is refused.
	Note string
}

const (
	noteStorage    = "the storage engine sizes itself within the node's memory limits"
	noteCompaction = "a manual compaction always removes expired rows and merges everything into the last level"
	noteAccess     = "Apache Ranger is not supported, so the key would give a false sense of security"
	noteLinks      = "used by duplication in Apache Pegasus; configure links with pegasus link apply"
)

// envEffects classifies keys by name, or by a prefix that ends in a dot. The first match wins, and
// unlisted keys are effective.
var envEffects = []struct {
	name   string
	effect Effect
	note   string
}{
	{"rocksdb.", NoEffect, noteStorage},
	{"replica.rocksdb_block_cache_enabled", NoEffect, noteStorage},
	{"manual_compact.once.bottommost_level_compaction", NoEffect, noteCompaction},
	{"manual_compact.once.target_level", NoEffect, noteCompaction},
	{"manual_compact.periodic.bottommost_level_compaction", NoEffect, noteCompaction},
	{"manual_compact.periodic.target_level", NoEffect, noteCompaction},
	{"business.info", NoEffect, "a free-form note"},
	{"user_specified_compaction", Refused, "rules that delete or change rows during compaction are not supported"},
	{access.AllowedUsersEnv, Effective, ""},
	{"replica_access_controller.", Refused, noteAccess},
	{"duplication.", Refused, noteLinks},
}

// Envs returns the rules with their effects, sorted by name, for /envs/list and the documentation.
func Envs(rules []EnvRule) []Env {
	list := make([]Env, 0, len(rules))
	for _, r := range rules {
		list = append(list, newEnv(r))
	}
	slices.SortFunc(list, func(a, b Env) int { return strings.Compare(a.Name, b.Name) })
	return list
}

func newEnv(r EnvRule) Env {
	for _, e := range envEffects {
		if e.name == r.Name || strings.HasSuffix(e.name, ".") && strings.HasPrefix(r.Name, e.name) {
			return Env{EnvRule: r, Effect: e.effect, Note: e.note}
		}
	}
	return Env{EnvRule: r, Effect: Effective}
}

const (
	// maxEnvBytes bounds the keys and values of one table's settings.
	maxEnvBytes = 16 << 10
	// maxAllEnvBytes bounds the settings of all tables together. One heartbeat reply carries all
	// tables. Nodes would reject an oversized reply, and with it all orders, even for new replicas.
	maxAllEnvBytes = 2 << 20
)

func envBytes(envs map[string]string) int {
	n := 0
	for key, value := range envs {
		n += len(key) + len(value)
	}
	return n
}

// checkEnvBytes checks the size limits for changing a table's settings from old to next. A change
// that does not grow them always passes.
func (s *state) checkEnvBytes(old, next map[string]string) outcome {
	before, after := envBytes(old), envBytes(next)
	if after <= before {
		return done
	}
	if after > maxEnvBytes {
		return failed(wire.ErrInvalidParameters, "app_envs of %d bytes: at most %d for one table", after, maxEnvBytes)
	}
	all := after - before
	for _, t := range s.tables {
		all += envBytes(t.Envs)
	}
	if all > maxAllEnvBytes {
		return failed(wire.ErrInvalidParameters, "the app_envs of all tables would be %d bytes, at most %d: unset some first", all, maxAllEnvBytes)
	}
	return done
}

// checkEnv validates one table setting.
func (l *leading) checkEnv(key, value string) error {
	if !utf8.ValidString(value) {
		return fmt.Errorf("app_env '%s' is not valid UTF-8", key)
	}
	var names []string
	for _, r := range l.opts.Envs {
		if r.Name != key {
			names = append(names, r.Name)
			continue
		}
		if e := newEnv(r); e.Effect == Refused {
			return fmt.Errorf("app_env '%s' is refused: %s", key, e.Note)
		}
		if r.Version > metaapi.Version1 {
			if err := l.requireVersion(r.Version, "app_env '"+key+"'"); err != nil {
				return err
			}
		}
		if r.Check == nil {
			return nil
		}
		return r.Check(value)
	}
	return fmt.Errorf("app_env '%s' is not supported%s", key, spelling.DidYouMean(key, names))
}
