package hadoop

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	krbconfig "github.com/jcmturner/gokrb5/v8/config"
)

// profile merges Kerberos configuration files as MIT Kerberos does: the first value of a setting wins,
// and a realm's servers accumulate. The library reads a single file, ignores its includes, and lets a
// repeated section replace the earlier one.
type profile struct {
	defaults, domains map[string]string
	realms            map[string][]string // the lines of each realm
	reading           includeChain
}

// loadKerberosConfig reads a colon-separated list of files, of which at least one must exist.
func loadKerberosConfig(list string) (*krbconfig.Config, error) {
	files := slices.DeleteFunc(filepath.SplitList(list), missing)
	if len(files) == 0 || !missing(list) {
		files = []string{list}
	}
	p := profile{defaults: map[string]string{}, domains: map[string]string{}, realms: map[string][]string{}}
	for _, file := range files {
		if err := p.read(file); err != nil {
			return nil, err
		}
	}
	return krbconfig.NewFromString(p.String())
}

// String returns the merged configuration as one file.
func (p *profile) String() string {
	var text strings.Builder
	for section, settings := range map[string]map[string]string{"libdefaults": p.defaults, "domain_realm": p.domains} {
		fmt.Fprintf(&text, "[%s]\n\n", section) // the library confuses sections without lines
		for name, value := range settings {
			fmt.Fprintf(&text, "%s = %s\n", name, value)
		}
	}
	text.WriteString("[realms]\n")
	for _, realm := range slices.Sorted(maps.Keys(p.realms)) {
		fmt.Fprintf(&text, "%s = {\n%s\n}\n", realm, strings.Join(p.realms[realm], "\n"))
	}
	return text.String()
}

var (
	profileDirective = regexp.MustCompile(`^(include|includedir|module)\s+([^=\s].*)$`)
	profileSection   = regexp.MustCompile(`^\[(.*?)\]`)
	// includedName matches the files that includedir reads, which excludes editors' and packages' backups.
	includedName = regexp.MustCompile(`^([\w-]+|[^.].*\.conf)$`)
)

func (p *profile) read(file string) error {
	data, err := p.reading.enter(file)
	if err != nil {
		return err
	}
	defer p.reading.leave()
	var scope []string // the section, then the open blocks
	for i, line := range strings.Split(string(data), "\n") {
		line = strings.TrimSpace(line)
		if directive := profileDirective.FindStringSubmatch(line); directive != nil {
			err = p.include(file, directive[1], directive[2])
		} else if section := profileSection.FindStringSubmatch(line); section != nil {
			scope = []string{section[1]}
		} else if len(scope) > 0 && slices.Contains([]string{"libdefaults", "realms", "domain_realm"}, scope[0]) {
			scope, err = p.line(scope, line)
		}
		if err != nil {
			return fmt.Errorf("%s:%d: %w", file, i+1, err)
		}
	}
	return nil
}

func (p *profile) include(from, directive, target string) error {
	if directive == "module" {
		return errors.New("configuration modules are not supported: write the settings in a file")
	}
	if !filepath.IsAbs(target) {
		target = filepath.Join(filepath.Dir(from), target)
	}
	if directive == "include" {
		return p.read(target)
	}
	entries, err := os.ReadDir(target)
	if errors.Is(err, fs.ErrNotExist) { // common where a distribution's file was copied into a container
		return nil
	}
	for _, entry := range entries {
		if err == nil && !entry.IsDir() && includedName.MatchString(entry.Name()) {
			err = p.read(filepath.Join(target, entry.Name()))
		}
	}
	return err
}

// line applies one line of a section, and returns the scope of the next.
func (p *profile) line(scope []string, line string) ([]string, error) {
	if comment := strings.IndexAny(line, "#;"); comment >= 0 {
		line = strings.TrimSpace(line[:comment])
	}
	name, value, isSetting := strings.Cut(line, "=")
	name, value = strings.TrimRight(name, "* \t"), strings.TrimSpace(value)
	switch {
	case line == "" || line == "{":
		return scope, nil
	case line[0] == '}' && len(scope) > 1:
		return scope[:len(scope)-1], nil
	case !isSetting:
		return nil, fmt.Errorf("want NAME = VALUE, found %q", line)
	case value == "{", value == "" && len(scope) == 1 && scope[0] == "realms": // the brace may follow
		return append(scope, name), nil
	}
	return scope, p.set(scope, strings.ToLower(name), strings.Trim(value, `"`))
}

// realmSettings are those that the library uses. It fails on some others.
var realmSettings = []string{"kdc", "master_kdc", "admin_server", "kpasswd_server", "default_domain"}

func (p *profile) set(scope []string, name, value string) error {
	switch {
	case len(scope) == 2 && scope[0] == "realms" && slices.Contains(realmSettings, name):
		if strings.ContainsAny(value, "{}") {
			return fmt.Errorf("%s: put each brace on a line of its own", name)
		}
		p.realms[scope[1]] = append(p.realms[scope[1]], name+" = "+value)
	case len(scope) > 1:
	case scope[0] == "realms":
		return fmt.Errorf("want REALM = { with its settings on the following lines, found %q", value)
	case scope[0] == "domain_realm":
		p.domains[name] = cmp.Or(p.domains[name], value)
	case p.defaults[name] == "" && name != "dns_canonicalize_hostname": // unused, and may be "fallback"
		if strings.HasSuffix(name, "_enctypes") {
			value = strings.ReplaceAll(value, ",", " ")
		}
		p.defaults[name] = cmp.Or(map[string]string{"on": "true", "off": "false"}[strings.ToLower(value)], value)
		// Check it now, while its file and line are known.
		_, err := krbconfig.NewFromString("[libdefaults]\n" + name + " = " + p.defaults[name])
		return err
	}
	return nil
}
