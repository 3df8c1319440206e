package links

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/pegasuskv/pegasus/core/bytesize"
	"github.com/pegasuskv/pegasus/internal/basics/localpath"
)

// File is a file of links. Its names are unique within their kind.
//
// The comments on the fields of its entries are for users: "make docs" copies them to docs/reference/links-file.md. A
// comment may end with "Required.", or with "Default: TEXT." where the value that Parse fills in would not say enough.
type File struct {
	Clusters  []Cluster `yaml:"clusters"`
	Kafka     []Kafka   `yaml:"kafka"`
	Links     []Link    `yaml:"links"`
	Feeds     []Feed    `yaml:"feeds"`
	Witnesses []Witness `yaml:"witnesses,omitempty"`
	Pairs     []Pair    `yaml:"pairs,omitempty"`
}

// Cluster is one of the clusters that links connect.
type Cluster struct {
	// The cluster's `cluster.name`. Required.
	Name string `yaml:"name" json:"name"`
	// The cluster's `cluster.id`, from 1 to 127. Every row records the id of the cluster that wrote it. Required.
	ID uint8 `yaml:"id" json:"id"`
	// The members of its control plane, as `HOST:PORT`. Once applied, the stored addresses follow changes of the
	// members. Required.
	Meta []string `yaml:"meta" json:"meta"`
	// How other clusters' nodes connect to its data listeners, for resyncs, verification and switchovers. Needs
	// `ca_file`.
	TLS TLS `yaml:"tls" json:"tls,omitzero"`
	// The token that other clusters' nodes present to this cluster.
	Token Secret `yaml:"token" json:"token,omitzero"`
	// Uses `tls` and `token` for its control plane too. A cluster that enforces roles needs this key or `node_ca`.
	Secured bool `yaml:"secured,omitempty" json:"secured,omitempty"`
	// The CAs of its nodes, in PEM. Nodes then present their own certificates, so this key implies `secured`, and
	// replaces `token` and the files of `tls`.
	NodeCA string `yaml:"node_ca,omitempty" json:"node_ca,omitempty"`
}

// Kafka is a Kafka cluster that streams go through.
type Kafka struct {
	// The name by which pairs, links and feeds refer to this entry. Required.
	Name string `yaml:"name" json:"name"`
	// The bootstrap brokers, as `HOST:PORT`. Required.
	Brokers []string `yaml:"brokers" json:"brokers"`
	// The cluster at whose site the brokers run, or `third-site`. `mode: consistent` needs this key, and relies on it
	// without a check.
	At string `yaml:"at" json:"-"`
	// Encrypts the connections. Needs `ca_file` or `system_roots`.
	TLS TLS `yaml:"tls" json:"tls,omitzero"`
	// How to log in to the brokers.
	SASL SASL `yaml:"sasl" json:"sasl,omitzero"`
}

// TLS names PEM files. The zero value is no TLS.
type TLS struct {
	// A PEM file with the CAs that sign the server's certificate.
	CAFile string `yaml:"ca_file" json:"ca_file,omitempty"`
	// A PEM file with the client certificate to present. Needs `key_file`.
	CertFile string `yaml:"cert_file" json:"cert_file,omitempty"`
	// A PEM file with the private key of `cert_file`.
	KeyFile string `yaml:"key_file" json:"key_file,omitempty"`
	// The name to expect in the server's certificate. Default: the host that is dialled.
	ServerName string `yaml:"server_name" json:"server_name,omitempty"`
	// Trusts the operating system's CAs, besides those of `ca_file`. Only for Kafka.
	SystemRoots bool `yaml:"system_roots" json:"system_roots,omitempty"`
}

// On says whether TLS is wanted.
func (t TLS) On() bool { return t != TLS{} }

// Link duplicates one table from one cluster to another.
type Link struct {
	// The link's name. Links and feeds share one set of names. Required.
	Name string `yaml:"name"`
	// The table's name at `from`. Required.
	Table string `yaml:"table"`
	// The table's name at `to`.
	RemoteTable string `yaml:"remote_table"`
	// The source, as named under `clusters`. Required.
	From string `yaml:"from"`
	// The target, as named under `clusters`. Required.
	To string `yaml:"to"`
	// `one-way`, `standby` or `both`. The last two also replicate from `to` to `from`, and with `standby` only one
	// cluster accepts writes at a time.
	Direction Direction `yaml:"direction"`
	// `fresh` applies writes as they arrive. [`consistent`](links.md#consistent-mode) advances all partitions from one
	// consistent cut to the next.
	Mode Mode `yaml:"mode"`
	// The time between two cuts, from `1s` to `1h`. Only for `mode: consistent`.
	CutEvery time.Duration `yaml:"cut_every,omitempty"`
	// What happens to the target's [existing rows](links.md#existing-rows): `refuse`, `merge`, `replace` or
	// `restored`.
	OnExisting OnExisting `yaml:"on_existing"`
	// `best-effort`, or [`strict`](links.md#strict-fencing), with which the writer needs a write lease.
	Fence Fence `yaml:"fence"`
	// How long a write lease lasts, from `5s` to `1h`.
	FenceTimeout time.Duration `yaml:"fence_timeout"`

	// The witness that makes failovers [automatic](links.md#automatic-failover), as named under `witnesses`. Needs
	// `fence: strict`.
	Witness string `yaml:"witness,omitempty"`
	// How much of the last writes an automatic failover may lose. The minimum is `fence_timeout` plus 5s, and one
	// `cut_every` more in consistent mode. Default: `fence_timeout` plus 20s, and three `cut_every` more in consistent mode.
	MaxLoss time.Duration `yaml:"max_loss,omitempty"`
	// A name for links that fail over together, and that `--group` selects. The links without a group fail over
	// together too.
	Group string `yaml:"group,omitempty"`

	// The Kafka that carries the writes of `from`, as named under `kafka`. Required.
	Kafka string `yaml:"kafka"`
	// The topic for the writes of `from`. Links of one table that name the same topic publish each write only once.
	Topic string `yaml:"topic"`
	// The Kafka that carries the writes of `to`, unless the link is one-way. Default: the value of `kafka`.
	ReverseKafka string `yaml:"reverse_kafka"`
	// The topic for the writes of `to`, unless the link is one-way. Default: `pegasus.TO.REMOTE_TABLE`.
	ReverseTopic string `yaml:"reverse_topic"`
	// The replication factor of a new topic. Kafka must have that many brokers.
	ReplicationFactor int `yaml:"replication_factor"`
	// The `min.insync.replicas` of a new topic. The default is lowered to a smaller `replication_factor`.
	MinInSync int `yaml:"min_in_sync"`

	// The most that one partition sends in one produce request, from `1KiB` to `64MiB`.
	BatchBytes Size `yaml:"batch_bytes"`
	// The time between a node's produce requests, up to `1s`. A shorter time costs more CPU, and a longer time
	// compresses better.
	Linger time.Duration `yaml:"linger"`
	// `none`, `gzip`, `snappy`, `lz4` or `zstd`. Tiny or incompressible batches are sent uncompressed.
	Compression Compression `yaml:"compression"`

	// How much unpublished log each node keeps [while Kafka is down](kafka.md#failures).
	RetainBytes Size `yaml:"retain_bytes"`
	// How long a node keeps unpublished log while Kafka is down.
	RetainTime time.Duration `yaml:"retain_time"`

	// Publishes only the rows whose hash key begins with one of these prefixes. Default: all rows.
	HashKeyPrefixes []string `yaml:"hash_key_prefixes"`
	// The most bytes that each node publishes per second. Default: unlimited.
	RateBytes Size `yaml:"rate_bytes"`

	// The URL of a folder with backups of `from`, as the nodes of `to` see it. The
	// [initial sync](links.md#initial-sync-from-a-backup) reads unchanged values from there.
	SeedFrom string `yaml:"seed_from,omitempty"`
	// The pause between two background [verifications](links.md#verification), from `1m` to `120h`. Default: never.
	VerifyEvery time.Duration `yaml:"verify_every,omitempty"`
}

// BothWays says whether rows go from To to From as well.
func (l *Link) BothWays() bool { return l.Direction == Both || l.Direction == Standby }

// Secret names where a secret is; at most one of the two is set.
type Secret struct {
	// A file that holds the secret. A line break at its end is ignored.
	File string `yaml:"file" json:"file,omitempty"`
	// An environment variable that holds the secret.
	Env string `yaml:"env" json:"env,omitempty"`
}

// Set says whether a secret is named.
func (s Secret) Set() bool { return s != Secret{} }

// Read returns the secret, without the line break at its end. The error names where it was looked for, and never shows it.
func (s Secret) Read() (string, error) {
	if s.Env != "" {
		v, ok := os.LookupEnv(s.Env)
		if !ok || v == "" {
			return "", fmt.Errorf("environment variable %s is not set", s.Env)
		}
		return v, nil
	}
	data, err := os.ReadFile(localpath.Expand(s.File))
	if err != nil {
		return "", fmt.Errorf("read secret: %w", err)
	}
	v := strings.TrimRight(string(data), "\r\n")
	if v == "" {
		return "", fmt.Errorf("secret file %s is empty", s.File)
	}
	return v, nil
}

// Words that settings choose from. Their zero values are the defaults.
type (
	Direction   string
	Mode        string
	OnExisting  string
	Fence       string
	Compression string
	Mechanism   string
)

// The words.
const (
	OneWay Direction = "one-way"
	Both   Direction = "both"
	// Standby goes both ways, but only one side takes writes: From, until a switch.
	Standby Direction = "standby"

	// Fresh applies records as they come: at a failover each partition is a prefix of its source.
	Fresh Mode = "fresh"
	// Consistent applies whole consistent points: the target is never more than one step from a consistent state.
	Consistent Mode = "consistent"

	Refuse  OnExisting = "refuse"
	Replace OnExisting = "replace"
	Merge   OnExisting = "merge"
	// Restored has the side that was restored decide about everything that was written up to then. It is for links that go both ways.
	Restored OnExisting = "restored"

	// BestEffort lets a source that was away write until it has heard that it lost its role.
	BestEffort Fence = "best-effort"
	Strict     Fence = "strict"
)

// Size is a number of bytes: 1048576, 1MiB, 512KiB.
type Size bytesize.Size

// String is the shortest exact form.
func (s Size) String() string { return bytesize.Size(s).String() }

// MarshalYAML implements yaml.InterfaceMarshaler.
func (s Size) MarshalYAML() (any, error) { return s.String(), nil }

// UnmarshalYAML implements yaml.NodeUnmarshaler.
func (s *Size) UnmarshalYAML(node ast.Node) error {
	v, err := bytesize.Parse(node.GetToken().Value)
	if err != nil {
		return err
	}
	*s = Size(v)
	return nil
}
