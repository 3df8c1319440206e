package security

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// adminName is the principal of the first admin.
const adminName = "admin"

// setup is one run of init.
type setup struct {
	a                       *app.App
	dir, installDir, caDir  string
	cluster                 string
	clusterID               int
	hosts, configs, storage []string
	running                 bool
	valid                   time.Duration

	files []output
}

func newInitCmd(a *app.App) *cobra.Command {
	s := &setup{a: a}
	cmd := &cobra.Command{
		Use: "init DIRECTORY", Short: "Write CAs, certificates and configuration for a secured cluster", Args: cobra.ExactArgs(1),
		Long: `Write everything that a secured cluster needs into a new directory:

  ca/      the CAs of nodes and of clients, with their keys; keep it off the nodes
  nodeN/   node.yaml, the node's certificate and key, and links/ for the credentials of links
  admin/   the admin's certificate and key, and a client.yaml that uses them

The nodes are those of --hosts, or of existing files given with --config, which are not changed.
With neither, there is one node on this machine. The configuration requires TLS and enforces roles.
With --running it is instead the first step of securing a cluster without downtime, as
docs/security.md describes.`,
		Example: `  pegasus security init secure
  pegasus security init secure --cluster east --hosts 10.0.0.1,10.0.0.2,10.0.0.3 --install-dir /etc/pegasus
  pegasus security init secure --config node1.yaml,node2.yaml,node3.yaml --running`,
	}
	flags := cmd.Flags()
	flags.StringVar(&s.cluster, "cluster", "local", "`NAME` of a new cluster")
	flags.IntVar(&s.clusterID, "cluster-id", 1, "`ID` of a new cluster, unique among clusters that may be linked")
	flags.StringSliceVar(&s.hosts, "hosts", nil, "`HOST,...` of the nodes of a new cluster; the first three run the control plane")
	flags.StringSliceVar(&s.configs, "config", nil, "existing configuration `FILE,...`, one for each node")
	flags.StringVar(&s.installDir, "install-dir", "", "`DIRECTORY` that each nodeN is copied to on its machine (default: it is used in place)")
	flags.StringSliceVar(&s.storage, "storage", nil, "`URL,...` of the folders allowed for backups, restores and bulk loads (default: none)")
	flags.StringVar(&s.caDir, "ca-dir", "", "reuse the CAs in this `DIRECTORY`, the ca/ of a lost cluster, so that its clients' files stay valid")
	flags.BoolVar(&s.running, "running", false, "the cluster of --config is running: turn on TLS, but enforce nothing yet")
	flags.DurationVar(&s.valid, "valid", defaultValidity, "how long the node and admin certificates are valid; the CAs last ten years")
	dryRun := app.DryRunFlag(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) (err error) {
		switch {
		case len(s.configs) > 0 && (len(s.hosts) > 0 || flags.Changed("cluster") || flags.Changed("cluster-id")):
			return app.Usagef("--config excludes --hosts, --cluster and --cluster-id, which describe a new cluster")
		case s.running && len(s.configs) == 0:
			return app.Usagef("--running needs the nodes' files in --config")
		case s.installDir != "" && !filepath.IsAbs(s.installDir):
			return app.Usagef("--install-dir %s: want an absolute path", s.installDir)
		}
		if s.dir, err = filepath.Abs(args[0]); err != nil {
			return err
		}
		if entries, err := os.ReadDir(s.dir); len(entries) > 0 || err != nil && !errors.Is(err, os.ErrNotExist) {
			return app.Preconditionf("%s is not an empty directory: new CAs would lock out what the old ones signed. "+
				"Choose another one, or add certificates with pegasus security cert", args[0])
		}
		return s.run(*dryRun)
	}
	return cmd
}

// initResult tells what to do next.
type initResult struct {
	DryRun bool     `json:"dry_run,omitempty"`
	Dir    string   `json:"dir"`
	Nodes  []string `json:"node_configs"`
	Client string   `json:"client_config"`

	next string
}

func (r initResult) Table() render.Table {
	if r.DryRun {
		return app.Done{DryRun: true, What: fmt.Sprintf("write the files of the nodes (%d) and an admin to %s", len(r.Nodes), r.Dir)}.Table()
	}
	return render.Table{Empty: r.next}
}

func (s *setup) run(dryRun bool) error {
	nodes, err := s.nodes()
	if err != nil {
		return err
	}
	result, err := s.compose(nodes)
	if err != nil {
		return err
	}
	if err := checkWrite(s.files...); err != nil {
		return err
	}
	if len(s.storage) == 0 && slices.ContainsFunc(nodes, func(n config.Server) bool { return len(n.Security.StorageURLs) == 0 }) {
		defer s.a.Warn("without --storage, nodes that enforce roles refuse all backups, restores and bulk loads: " +
			"to allow them, list their folders as security.storage_urls in each node.yaml, and reload the nodes")
	}
	result.DryRun = dryRun
	if dryRun {
		return s.a.Out.Print(result)
	}
	if err := write(s.files...); err != nil {
		return err
	}
	for _, file := range result.Nodes {
		if err := os.Mkdir(filepath.Join(filepath.Dir(file), linksDir), 0o700); err != nil {
			return err
		}
	}
	return s.a.Out.Print(result)
}

// nodes returns the configurations to secure.
func (s *setup) nodes() (nodes []config.Server, _ error) {
	if len(s.configs) == 0 {
		return s.newNodes(), nil
	}
	for _, file := range s.configs {
		cfg := config.DefaultServer()
		origins, err := config.LoadAsWritten(&cfg, file, nil)
		if err == nil {
			err = origins.Locate(cfg.Validate())
		}
		switch {
		case err != nil:
			return nil, app.Usagef("--config %s:\n%w", file, err)
		case cfg.TLS.ClientCAFile != "":
			return nil, app.Preconditionf("--config %s is secured already: renew certificates with pegasus security cert", file)
		case len(nodes) > 0 && (cfg.Cluster != nodes[0].Cluster || cfg.TLS.Enabled() != nodes[0].TLS.Enabled()):
			return nil, app.Usagef("--config %s: its cluster or its use of TLS differs from %s: run init once for each cluster", file, s.configs[0])
		case slices.ContainsFunc(nodes, func(n config.Server) bool { return n.Node.ID == cfg.Node.ID }):
			return nil, app.Usagef("--config %s: node %d is given twice", file, cfg.Node.ID)
		}
		nodes = append(nodes, cfg)
	}
	for _, m := range nodes[0].Meta.Members {
		if !slices.ContainsFunc(nodes, func(n config.Server) bool { return n.Node.ID == m.ID }) {
			return nil, app.Usagef("--config lacks the file of node %d, which meta.members lists: give the files of all nodes", m.ID)
		}
	}
	return nodes, nil
}

// newNodes lays out a new cluster. Nodes that share a host get consecutive ports.
func (s *setup) newNodes() (nodes []config.Server) {
	hosts := s.hosts
	if len(hosts) == 0 {
		hosts = []string{"127.0.0.1"}
	}
	metas := 1
	if len(hosts) >= 3 {
		metas = 3
	}
	var members []config.Member
	before := map[string]int{}
	for i, host := range hosts {
		cfg := config.DefaultServer()
		for _, addr := range []*string{&cfg.Listen.Meta, &cfg.Listen.Data, &cfg.Listen.Peer} {
			_, port, _ := net.SplitHostPort(*addr)
			first, _ := strconv.Atoi(port)
			*addr = net.JoinHostPort(host, strconv.Itoa(first+before[host]))
		}
		before[host]++
		cfg.Cluster = config.Cluster{Name: s.cluster, ID: s.clusterID}
		cfg.Node.ID = uint32(i + 1)
		cfg.Meta.Replicas = metas
		cfg.Node.DataDir = "/var/lib/pegasus"
		if s.installDir == "" {
			cfg.Node.DataDir = filepath.Join(s.nodeDir(cfg), "data")
		}
		if i < metas {
			members = append(members, config.Member{ID: cfg.Node.ID, Client: cfg.Listen.Meta, Peer: cfg.Listen.Peer})
		} else {
			cfg.Node.Roles = []string{config.RoleData}
		}
		nodes = append(nodes, cfg)
	}
	for i := range nodes {
		nodes[i].Meta.Members = members
	}
	return nodes
}

func (s *setup) nodeDir(cfg config.Server) string {
	return filepath.Join(s.dir, fmt.Sprint("node", cfg.Node.ID))
}

// authority creates or loads a CA, and adds its files.
func (s *setup) authority(cluster, whose, file string) (ca *pki.Authority, err error) {
	if from := filepath.Join(s.caDir, file); s.caDir == "" {
		ca, err = pki.NewAuthority(fmt.Sprintf("Pegasus %.32s %s %s", cluster, whose, time.Now().UTC().Format(time.DateOnly)), authorityValidity)
	} else if ca, err = pki.LoadAuthority(from+".crt", from+".key"); err != nil {
		err = app.Preconditionf("--ca-dir: %v", err)
	}
	if err == nil {
		s.files = append(s.files, pairAt(filepath.Join(s.dir, authoritiesDir, file), ca.PEM())...)
	}
	return ca, err
}

// compose makes all files in memory, so that a mistake leaves nothing behind.
func (s *setup) compose(nodes []config.Server) (result initResult, err error) {
	first, adminDir := nodes[0], filepath.Join(s.dir, adminName)
	clients, err := s.authority(first.Cluster.Name, "clients", clientCA)
	if err != nil {
		return result, err
	}
	keys := config.DefaultClient()
	k := &keys.Client
	k.Meta, k.CAFile = nil, first.TLS.CAFile // nodes that have certificates keep them
	k.CertFile, k.KeyFile = filepath.Join(adminDir, adminName+".crt"), filepath.Join(adminDir, adminName+".key")
	for _, m := range first.Meta.Members {
		k.Meta = append(k.Meta, m.Client)
	}
	var ca *pki.Authority
	if !first.TLS.Enabled() {
		if ca, err = s.authority(first.Cluster.Name, "nodes", nodeCA); err != nil {
			return result, err
		}
		k.CAFile = filepath.Join(adminDir, nodeCA+".crt")
		s.files = append(s.files, output{k.CAFile, ca.PEM().Cert, shared})
	}
	result = initResult{Dir: s.dir, Client: filepath.Join(adminDir, "client.yaml")}
	for _, cfg := range nodes {
		file, err := s.addNode(cfg, ca, clients)
		if err != nil {
			return result, app.Usagef("node %d:\n%w", cfg.Node.ID, err)
		}
		result.Nodes = append(result.Nodes, file)
	}
	pair, err := clients.Issue(clientRequest(adminName, s.valid))
	if err != nil {
		return result, app.Usagef("%v", err)
	}
	s.files = append(s.files, pairAt(filepath.Join(adminDir, adminName), pair)...)
	s.files = append(s.files, output{result.Client, config.Marshal(keys, config.Client{Client: config.ClientKeys{Timeout: k.Timeout, Output: k.Output}}), shared})
	result.next = s.nextSteps(result, first.Cluster.Name, *k)
	return result, nil
}

// linksDir is where a node's links may have their credentials.
const linksDir = "links"

// addNode adds a node's files, and returns the name of its configuration. ca is nil if the node
// keeps its certificate.
func (s *setup) addNode(cfg config.Server, ca, clients *pki.Authority) (string, error) {
	dir := s.nodeDir(cfg)
	installed := func(name string) string { return filepath.Join(cmp.Or(s.installDir, dir), name) }
	if ca != nil {
		pair, err := ca.Issue(nodeRequest(s.a, filepath.Base(dir), cfg.Hosts(), s.valid))
		if err != nil {
			return "", err
		}
		s.files = append(s.files, pairAt(filepath.Join(dir, "node"), pair)...)
		s.files = append(s.files, output{filepath.Join(dir, nodeCA+".crt"), ca.PEM().Cert, shared})
		cfg.TLS.CertFile = installed("node.crt")
		cfg.TLS.KeyFile = installed("node.key")
		cfg.TLS.CAFile = installed(nodeCA + ".crt")
		cfg.TLS.AllowPlaintextPeers = s.running
	}
	cfg.TLS.ClientCAFile, cfg.Security.Admins = installed(clientCA+".crt"), []string{adminName}
	cfg.Security.StorageURLs = append(cfg.Security.StorageURLs, s.storage...)
	if !s.running {
		cfg.TLS.Required, cfg.Security.Mode = true, config.ModeEnforce
		cfg.Security.SecretFiles = append(cfg.Security.SecretFiles, installed(linksDir))
	}
	file := filepath.Join(dir, "node.yaml")
	s.files = append(s.files, output{filepath.Join(dir, clientCA+".crt"), clients.PEM().Cert, shared},
		output{file, config.Marshal(cfg, config.DefaultServer()), shared})
	return file, cfg.Validate()
}

func (s *setup) nextSteps(r initResult, cluster string, k config.ClientKeys) string {
	var text strings.Builder
	fmt.Fprintf(&text, "wrote %s. Keep %s off the nodes: its keys issue every credential.\n\n", r.Dir, filepath.Join(r.Dir, authoritiesDir))
	start := "Start the nodes"
	if s.running {
		start = "Restart the nodes one at a time, then continue with docs/security.md"
	}
	if s.installDir != "" {
		fmt.Fprintf(&text, "Copy the content of each nodeN to %s on its machine, owned by the node's user. %s:\n", s.installDir, start)
		r.Nodes = []string{filepath.Join(s.installDir, "node.yaml")}
	} else {
		fmt.Fprintf(&text, "%s:\n", start)
	}
	for _, file := range r.Nodes {
		fmt.Fprintf(&text, "  pegasus server --config %s\n", quote.Word(file))
	}
	fmt.Fprintf(&text, "\nAct as the admin:\n  pegasus context set %s --meta %s --ca %s --cert %s --key %s --use",
		cluster, quote.Word(strings.Join(k.Meta, ",")), quote.Word(k.CAFile), quote.Word(k.CertFile), quote.Word(k.KeyFile))
	return text.String()
}
