package guard

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/localpath"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/linker/linkplan"
)

// resources are what a request would have nodes open with their own rights. The limits on them
// hold for admins too. Empty names are ignored.
type resources struct{ sources, destinations, files, envs []string }

func jobResources(q *request) resources {
	spec := decoded[struct{ From, To string }](bodyOf[admin.NewJob](q, maxAPIBodyBytes).Spec)
	return resources{sources: []string{spec.From}, destinations: []string{spec.To}}
}

func streamResources(q *request) (r resources) {
	r.addConfig(bodyOf[admin.LinkStream](q, maxAPIBodyBytes).Config)
	return r
}

func linkResources(q *request) (r resources) {
	set := bodyOf[admin.LinkSet](q, maxAPIBodyBytes)
	for _, remote := range set.Remotes {
		r.addCluster(decoded[links.Cluster](remote.Config))
	}
	for _, k := range set.Links {
		if k.Stream != nil {
			r.addConfig(k.Stream.Config)
		}
		if k.Witness != nil {
			r.addCluster(decoded[links.Witness](k.Witness.Config).AsCluster())
		}
		if k.Inbound != nil {
			r.addConfig(k.Inbound.Config)
		}
	}
	for _, feed := range set.Feeds {
		r.addConfig(feed.Stream.Config)
	}
	if set.Pair != nil {
		r.addPair(set.Pair)
	}
	return r
}

// addPair adds what the links of future tables will use. No link is made from settings that cannot be read.
func (r *resources) addPair(pair *admin.PairPart) {
	r.destinations = append(r.destinations, pair.BackupTo)
	c, err := linkplan.ParsePair(pair)
	if err != nil {
		return
	}
	r.addCluster(c.Remote())
	for _, w := range c.File.Witnesses {
		r.addCluster(w.AsCluster())
	}
	for _, k := range c.File.Kafka {
		r.addKafka(k)
	}
}

func (r *resources) addKafka(k links.Kafka) {
	files, envs, _ := k.References()
	r.files, r.envs = append(r.files, files...), append(r.envs, envs...)
}

// addConfig reads the settings of a stream, feed, archive or link target, whichever they are.
func (r *resources) addConfig(raw json.RawMessage) {
	c := decoded[struct {
		links.InboundConfig
		To string `json:"to"`
	}](raw)
	r.sources, r.destinations = append(r.sources, c.SeedFrom), append(r.destinations, c.To)
	r.addKafka(c.Kafka)
	r.addCluster(&c.Source)
}

func (r *resources) addCluster(c *links.Cluster) {
	r.files, r.envs = append(r.files, c.TLS.CAFile, c.TLS.CertFile, c.TLS.KeyFile, c.Token.File), append(r.envs, c.Token.Env)
}

// check applies the allow-lists. An empty one allows nothing if strict, and everything otherwise.
func (r resources) check(cfg *config.Server, strict bool) error {
	var errs []error
	for i, folder := range slices.Concat(r.sources, r.destinations) {
		if err := blob.CheckURL(folder); err != nil && blob.WithoutPassword(folder) != folder {
			errs = append(errs, fmt.Errorf("a secret in a storage URL is %w: %w", ErrNotAllowed, err)) // it would be stored
		} else if err == nil { // anything else cannot be opened
			// Backups that an earlier release wrote into a data directory stay readable without security.
			mayBeData := i < len(r.sources) && cfg.Security.Mode == config.ModeOff
			errs = append(errs, checkStorage(cfg, folder, strict, mayBeData))
		}
	}
	for _, file := range slices.Compact(slices.Sorted(slices.Values(r.files))) {
		if file != "" {
			errs = append(errs, checkSecretFile(cfg, file, strict))
		}
	}
	allowed := cfg.Security.SecretEnvs
	for _, name := range slices.Compact(slices.Sorted(slices.Values(r.envs))) {
		if name != "" && (strict || len(allowed) > 0) && !slices.Contains(allowed, name) {
			errs = append(errs, notListed(cfg, "environment variable "+name, "security.secret_envs"))
		}
	}
	return errors.Join(errs...)
}

// ErrNotAllowed is wrapped by the errors of the allow-lists.
var ErrNotAllowed = errors.New("not allowed")

func notListed(cfg *config.Server, what, key string) error {
	return fmt.Errorf("%.512s is %w on node %d: add it to %s on every node, and send SIGHUP", what, ErrNotAllowed, cfg.Node.ID, key)
}

// CheckSource says why this node must not read a folder. Nodes ask before each use, because links
// and schedules may be older than the allow-list, and the stream of a link names datasets.
func (g *Guard) CheckSource(folder string) error {
	return g.check(resources{sources: []string{folder}})
}

// CheckDestination is CheckSource for a folder that is written to.
func (g *Guard) CheckDestination(folder string) error {
	return g.check(resources{destinations: []string{folder}})
}

// CheckStream says why this node must not run a stream that no request has named, such as a pair's feed.
func (g *Guard) CheckStream(config json.RawMessage) error {
	var r resources
	r.addConfig(config)
	return g.check(r)
}

// Lists reports whether enforce allows a destination.
func (g *Guard) Lists(folder string) bool {
	return checkStorage(g.Config(), folder, true, false) == nil
}

// Allows reports whether a node with a configuration may write to a folder.
func Allows(cfg *config.Server, folder string) bool {
	return checkStorage(cfg, folder, cfg.Security.Mode == config.ModeEnforce, false) == nil
}

func (g *Guard) check(r resources) error {
	s := g.state.Load()
	return r.check(&s.cfg, s.mode() == config.ModeEnforce)
}

func checkStorage(cfg *config.Server, folder string, strict, mayBeData bool) error {
	wanted, err := parseFolder(folder)
	if err != nil {
		return err
	}
	if _, has := wanted.User.Password(); has { // it would be stored, and shown in the status of jobs
		return fmt.Errorf("a password in the storage URL %s is %w: remove it; no storage takes one", blob.WithoutPassword(folder), ErrNotAllowed)
	}
	if wanted.Scheme == "file" && !mayBeData && inDataDir(cfg, wanted.Path) {
		return fmt.Errorf("%.512s is %w: it is inside a data directory of node %d; choose another folder", folder, ErrNotAllowed, cfg.Node.ID)
	}
	allowed := cfg.Security.StorageURLs
	if !strict && len(allowed) == 0 || slices.ContainsFunc(allowed, func(root string) bool {
		r, err := parseFolder(root)
		return err == nil && r.Scheme == wanted.Scheme && r.User.Username() == wanted.User.Username() &&
			strings.EqualFold(r.Host, wanted.Host) && localpath.Within(r.Path, wanted.Path)
	}) {
		return nil
	}
	return notListed(cfg, "storage URL "+blob.WithoutPassword(folder), "security.storage_urls")
}

// parseFolder resolves dots, escapes and local symbolic links, as opening the folder would.
func parseFolder(folder string) (*url.URL, error) {
	u, err := url.Parse(folder)
	if err != nil {
		return nil, fmt.Errorf("a storage URL that cannot be parsed is %w: %w", ErrNotAllowed, errors.Unwrap(err))
	}
	u.Path = path.Clean("/" + u.Path)
	if u.Scheme == "file" {
		u.Path = localpath.Resolve(u.Path)
	}
	return u, nil
}

func checkSecretFile(cfg *config.Server, file string, strict bool) error {
	allowed, real := cfg.Security.SecretFiles, localpath.Resolve(file)
	own := append([]string{cfg.Backup.KeyFile, cfg.Security.KerberosKeytabFile, cfg.TLS.KeyFile, cfg.S3.CredentialsFile},
		cfg.Backup.DecryptionKeyFiles...)
	for _, b := range cfg.S3.Buckets {
		own = append(own, b.Settings.CredentialsFile)
	}
	switch {
	case !strict && len(allowed) == 0:
		return nil
	case !filepath.IsAbs(file) || filepath.Clean(file) != file: // the kernel resolves a link before the .. after it
		return fmt.Errorf("file %.512s is %w: give an absolute path without . or .. or doubled slashes", file, ErrNotAllowed)
	case inDataDir(cfg, real) || slices.ContainsFunc(own, func(key string) bool { return key != "" && localpath.Resolve(key) == real }):
		return fmt.Errorf("file %.512s is %w: it holds the data or a key of node %d; give the link credentials of its own",
			file, ErrNotAllowed, cfg.Node.ID)
	case slices.ContainsFunc(allowed, func(root string) bool { return localpath.Within(localpath.Resolve(root), real) }):
		return nil
	}
	return notListed(cfg, "file "+file, "security.secret_files")
}

func inDataDir(cfg *config.Server, real string) bool {
	return slices.ContainsFunc(append([]string{cfg.Node.DataDir}, cfg.Node.DataDirs...), func(dir string) bool {
		return localpath.Within(localpath.Resolve(dir), real)
	})
}
