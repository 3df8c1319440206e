package hadoop

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// Conf holds the properties of a Hadoop configuration directory, before substitution.
type Conf map[string]string

// LoadConf reads a configuration directory. An empty dir is an empty configuration.
func LoadConf(dir string) (Conf, error) {
	r := confReader{dir: dir, conf: Conf{}, final: map[string]bool{}}
	if dir == "" {
		return r.conf, nil
	}
	found := false
	for _, name := range []string{"core-site.xml", "hdfs-site.xml", "mapred-site.xml"} {
		file := filepath.Join(dir, name)
		if missing(file) {
			continue
		}
		found = true
		if err := r.read(file); err != nil {
			return nil, fmt.Errorf("read the Hadoop configuration directory %s: %w", dir, err)
		}
	}
	if !found {
		return nil, fmt.Errorf("the Hadoop configuration directory %s has neither core-site.xml nor hdfs-site.xml: %w",
			dir, fs.ErrNotExist)
	}
	return r.conf, nil
}

func missing(file string) bool {
	_, err := os.Stat(file)
	return errors.Is(err, fs.ErrNotExist)
}

// Get returns a property after substitution, or "" if it is not set. A variable without a value is an
// error here, and not at load time, because most properties are of no concern to this client.
func (c Conf) Get(name string) (string, error) {
	value := strings.TrimSpace(c.Expand(c[name]))
	unresolved := variable.FindStringSubmatch(value)
	if unresolved == nil {
		return value, nil
	}
	remedy := "define that property, or use ${env.NAME}"
	if _, defined := c.lookup(unresolved[1]); defined {
		remedy = fmt.Sprintf("it refers to itself, or needs more than %d substitutions", maxSubstitutions)
	} else if env, ok := strings.CutPrefix(unresolved[1], "env."); ok {
		remedy = "set the environment variable " + env + " for this process"
	}
	return "", fmt.Errorf("%s in the Hadoop configuration: cannot substitute %s: %s", name, unresolved[0], remedy)
}

// variable matches an innermost ${NAME}.
var variable = regexp.MustCompile(`\$\{([^}$ ]+)\}`)

// maxSubstitutions is Hadoop's limit for one value.
const maxSubstitutions = 20

// Expand substitutes variables from left to right. Like Hadoop, it stops at one that has no value.
func (c Conf) Expand(value string) string {
	for range maxSubstitutions {
		at := variable.FindStringSubmatchIndex(value)
		if at == nil {
			break
		}
		replacement, ok := c.lookup(value[at[2]:at[3]])
		if !ok {
			break
		}
		value = value[:at[0]] + replacement + value[at[1]:]
	}
	return value
}

// lookup returns the value of a variable: from the environment, a Java system property that does not
// depend on the JVM, or another property.
func (c Conf) lookup(name string) (string, bool) {
	if env, ok := strings.CutPrefix(name, "env."); ok {
		if value, ok := lookupEnv(env); ok {
			return value, true
		}
	}
	switch name {
	case "user.name":
		user := OSUser()
		return user, user != ""
	case "user.home":
		home, err := os.UserHomeDir()
		return home, err == nil
	}
	value, ok := c[currentName(name)]
	return value, ok
}

// lookupEnv evaluates NAME, NAME:-DEFAULT (for an unset or empty variable) or NAME-DEFAULT (unset).
func lookupEnv(expression string) (string, bool) {
	name, fallback, hasFallback := strings.Cut(expression, "-")
	if !hasFallback {
		return os.LookupEnv(name)
	}
	if name, ok := strings.CutSuffix(name, ":"); ok {
		return cmp.Or(os.Getenv(name), fallback), true
	}
	if value, ok := os.LookupEnv(name); ok {
		return value, true
	}
	return fallback, true
}

// deprecatedNames maps the old names of the properties that this client reads to the current ones.
var deprecatedNames = map[string]string{
	"fs.default.name":             "fs.defaultFS",
	"dfs.block.size":              "dfs.blocksize",
	"dfs.federation.nameservices": "dfs.nameservices",
}

func currentName(name string) string { return cmp.Or(deprecatedNames[name], name) }
