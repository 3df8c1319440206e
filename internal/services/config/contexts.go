package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/internal/basics/localpath"
	"github.com/pegasuskv/pegasus/internal/basics/yamltext"
)

// Context is the address of a cluster and the credentials for it. It names files, and holds no secret.
type Context struct {
	// Sites names the contexts of linked clusters, the preferred one first. It excludes the other fields,
	// except a TokenFile for all sites.
	Sites []string `yaml:"sites,omitempty" json:"sites,omitempty"`

	Meta       []string `yaml:"meta,omitempty" json:"meta"`
	TLS        bool     `yaml:"tls,omitempty" json:"tls,omitempty"`
	CAFile     string   `yaml:"ca_file,omitempty" json:"ca_file,omitempty"`
	CertFile   string   `yaml:"cert_file,omitempty" json:"cert_file,omitempty"`
	KeyFile    string   `yaml:"key_file,omitempty" json:"key_file,omitempty"`
	TokenFile  string   `yaml:"token_file,omitempty" json:"token_file,omitempty"`
	ServerName string   `yaml:"server_name,omitempty" json:"server_name,omitempty"`
}

// Contexts is the file that pegasus context maintains.
type Contexts struct {
	Current  string             `yaml:"current,omitempty"`
	Contexts map[string]Context `yaml:"contexts"`

	followed map[string]Followed
}

// ContextsPath returns the file of contexts, or "" if there is no place for one.
func (k ClientKeys) ContextsPath() string {
	if k.ContextsFile != "" {
		return k.ContextsFile
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "pegasus", "contexts.yaml")
}

// ReadContexts reads a file of contexts, with the addresses that commands have learned since. A missing one has none.
func ReadContexts(path string) (Contexts, error) {
	var c Contexts
	data, err := os.ReadFile(path)
	if err == nil {
		if err = yamltext.Unmarshal(data, &c, "tls"); err != nil {
			err = fmt.Errorf("%s:%w: correct the file, or remove it and run pegasus context set", path, err)
		}
	} else if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if c.Contexts == nil {
		c.Contexts = map[string]Context{}
	}
	c.follow(path)
	return c, err
}

// Names returns the names of the contexts, sorted.
func (c Contexts) Names() []string { return slices.Sorted(maps.Keys(c.Contexts)) }

// Named returns a context, or an error that lists those there are. For a context of several sites
// it returns the first.
func (c Contexts) Named(name string) (Context, error) {
	found, ok := c.Contexts[name]
	if !ok {
		return found, fmt.Errorf("there is no context %q, only %v: create it with pegasus context set", name, c.Names())
	}
	for i, site := range found.Sites {
		if len(c.Contexts[site].Meta) == 0 || slices.Contains(found.Sites[:i], site) {
			return found, fmt.Errorf("context %s: its site %q is listed twice, or is no context with --meta: see pegasus context ls", name, site)
		}
	}
	if len(found.Sites) > 0 {
		return c.site(found, 0), nil
	}
	return found, nil
}

// site returns one site of a context with several.
func (c Contexts) site(several Context, i int) Context {
	site := c.Contexts[several.Sites[i]]
	if several.TokenFile != "" {
		site.CertFile = ""
		site.KeyFile = ""
		site.TokenFile = several.TokenFile
	}
	return site
}

// Site is one cluster of a context with several.
type Site struct {
	Name string
	ClientKeys
}

// Sites returns the sites of the context that Resolve has applied to k, nil if it has only one.
func (k ClientKeys) Sites(all Contexts, origins Origins) (sites []Site) {
	several := all.Contexts[cmp.Or(k.Context, all.Current)]
	names, from := several.Sites, origins["client.meta"]
	if len(names) == 0 || !slices.Equal(k.Meta, all.Contexts[names[0]].Meta) || strings.HasPrefix(from, "flag ") || k.Context == "" && from != "default" {
		return nil
	}
	sites = []Site{{names[0], k}}
	for i, name := range names[1:] {
		sites = append(sites, Site{name, k.With(all.site(several, i+1))})
	}
	return sites
}

// For returns the context of a cluster: the current one if it has one of its addresses, else the
// one of its name, else the first with one of its addresses.
func (c Contexts) For(name string, metas []string) (Context, bool) {
	if current := c.Contexts[c.Current]; Overlap(current.Meta, metas) {
		return current, true
	}
	if found, ok := c.Contexts[name]; ok && len(found.Sites) == 0 {
		return found, true
	}
	for _, other := range c.Names() {
		if Overlap(c.Contexts[other].Meta, metas) {
			return c.Contexts[other], true
		}
	}
	return Context{}, false
}

// Overlap reports whether two lists have an address in common.
func Overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(addr string) bool { return slices.Contains(b, addr) })
}

// With returns k with the address and all credentials of a context.
func (k ClientKeys) With(c Context) ClientKeys {
	k.Meta = c.Meta
	k.TLS = c.TLS
	k.CAFile = localpath.Expand(c.CAFile)
	k.ServerName = c.ServerName
	k.CertFile = localpath.Expand(c.CertFile)
	k.KeyFile = localpath.Expand(c.KeyFile)
	k.TokenFile = localpath.Expand(c.TokenFile)
	return k
}

// Secured reports whether connections use TLS.
func (k ClientKeys) Secured() bool {
	return k.TLS || k.CAFile != "" || k.CertFile != "" || k.TokenFile != "" || k.ServerName != ""
}

// Resolve applies a context to loaded keys. It is the one that client.context names; or the one with
// an address that a flag, a variable or a named file gave; or the current one, unless the keys have
// credentials of their own. Flags override its values, and so do variables unless --context is given.
func (k ClientKeys) Resolve(all Contexts, origins Origins) (ClientKeys, error) {
	byFlag := strings.HasPrefix(origins["client.context"], "flag ")
	if byFlag && k.Context == "" { // an unset variable in a script must not select the current cluster
		return k, errors.New("--context has an empty value: give it a name, or omit the flag")
	}
	given := func(key string) bool {
		origin := origins["client."+key]
		return strings.HasPrefix(origin, "flag ") || strings.HasPrefix(origin, "env ") && !byFlag
	}
	var chosen Context
	var err error
	found := true
	switch {
	case k.Context != "":
		chosen, err = all.Named(k.Context)
	case k.Secured() && !given("meta") && origins["client.meta"] != "default" && (k.CAFile != "" || !given("token_file")):
		found = false
	case given("meta") || os.Getenv(EnvClientFile) != "" && origins["client.meta"] != "default":
		chosen, found = all.For("", k.Meta)
		chosen.Meta = k.Meta
	case all.Current != "":
		chosen, err = all.Named(all.Current)
	default:
		found = false
	}
	if err != nil || !found {
		return k, err
	}
	out := k.With(chosen)
	if given("meta") {
		out.Meta = k.Meta
	}
	if given("ca_file") {
		out.CAFile = k.CAFile
	}
	if given("server_name") {
		out.ServerName = k.ServerName
	}
	if given("cert_file") || given("key_file") || given("token_file") { // one identity, never a mix
		out.CertFile = ""
		out.KeyFile = ""
		out.TokenFile = ""
		if given("token_file") {
			out.TokenFile = k.TokenFile
		} else {
			out.CertFile, out.KeyFile = k.CertFile, k.KeyFile
		}
	}
	out.TLS = out.TLS || given("tls") && k.TLS
	return out, nil
}
