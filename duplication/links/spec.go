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
	Name string `yaml:"name" json:"name"`
	// ID is the cluster's id, 1..127: it stands in the timetag of every row that it wrote.
	ID uint8 `yaml:"id" json:"id"`
	// Meta are the addresses of its control plane, host:port.
	Meta []string `yaml:"meta" json:"meta"`
	// TLS and Token are how other clusters show who they are on the direct path: for seeds, verification and switching.
	TLS   TLS    `yaml:"tls" json:"tls,omitzero"`
	Token Secret `yaml:"token" json:"token,omitzero"`
	// Secured extends TLS and Token to its control plane, which a cluster that authorizes requests needs.
	Secured bool `yaml:"secured,omitempty" json:"secured,omitempty"`
	// NodeCA has the CAs of its nodes, in PEM. It implies Secured, and replaces the token and the files of TLS: nodes present their own certificates.
	NodeCA string `yaml:"node_ca,omitempty" json:"node_ca,omitempty"`
}

// Kafka is a Kafka cluster that streams go through.
type Kafka struct {
	Name    string   `yaml:"name" json:"name"`
	Brokers []string `yaml:"brokers" json:"brokers"` // host:port
	// At is the cluster at whose site it runs, or "third-site"; "" = unknown. Nodes need not know.
	At   string `yaml:"at" json:"-"`
	TLS  TLS    `yaml:"tls" json:"tls,omitzero"`
	SASL SASL   `yaml:"sasl" json:"sasl,omitzero"`
}

// TLS names PEM files. The zero value is no TLS.
type TLS struct {
	CAFile     string `yaml:"ca_file" json:"ca_file,omitempty"`
	CertFile   string `yaml:"cert_file" json:"cert_file,omitempty"` // with KeyFile: the certificate to show
	KeyFile    string `yaml:"key_file" json:"key_file,omitempty"`
	ServerName string `yaml:"server_name" json:"server_name,omitempty"` // expected in the certificate, "" = the host that is dialled
	// SystemRoots trusts the operating system's CAs, besides those of CAFile. It is for Kafka only.
	SystemRoots bool `yaml:"system_roots" json:"system_roots,omitempty"`
}

// On says whether TLS is wanted.
func (t TLS) On() bool { return t != TLS{} }

// Link duplicates one table from one cluster to another.
type Link struct {
	Name        string `yaml:"name"`
	Table       string `yaml:"table"`
	RemoteTable string `yaml:"remote_table"` // "" = Table
	From        string `yaml:"from"`
	To          string `yaml:"to"`
	// Direction both and standby make a second link the other way, with the same settings.
	Direction Direction `yaml:"direction"`
	Mode      Mode      `yaml:"mode"`
	// CutEvery is how often the source's table is cut for Consistent: the target follows in such steps. Default 5 s; 0 with Fresh.
	CutEvery time.Duration `yaml:"cut_every,omitempty"`
	// OnExisting says what becomes of rows that the target has before the link's seed.
	OnExisting OnExisting `yaml:"on_existing"`
	Fence      Fence      `yaml:"fence"`
	// FenceTimeout is how long a cluster with a strict fence takes writes without having renewed its role at the other. Default 10 s.
	FenceTimeout time.Duration `yaml:"fence_timeout"`

	// Witness names the witness that makes failovers automatic, "" = there is none.
	Witness string `yaml:"witness,omitempty"`
	// MaxLoss is how much of the writer's last writes such a failover may lose. Default: FenceTimeout, 20 s and three CutEvery.
	MaxLoss time.Duration `yaml:"max_loss,omitempty"`
	// Group names links that fail over together. Those without one are a group too.
	Group string `yaml:"group,omitempty"`

	Kafka string `yaml:"kafka"`
	// Topic defaults to pegasus.FROM.TABLE. Links of a table that name the same topic are published once.
	Topic string `yaml:"topic"`
	// ReverseKafka and ReverseTopic are those of the way back, with Direction both. They default to Kafka and to pegasus.TO.REMOTE_TABLE.
	ReverseKafka string `yaml:"reverse_kafka"`
	ReverseTopic string `yaml:"reverse_topic"`
	// ReplicationFactor and MinInSync of a topic that does not exist yet. Defaults 3 and 2.
	ReplicationFactor int `yaml:"replication_factor"`
	MinInSync         int `yaml:"min_in_sync"`

	BatchBytes  Size          `yaml:"batch_bytes"` // of one produce request and partition. Default 1 MiB
	Linger      time.Duration `yaml:"linger"`      // time between two requests of a node while rows are written, but for full ones. Default 20 ms
	Compression Compression   `yaml:"compression"`

	// RetainBytes and RetainTime bound what a source keeps of its log for a link that does not come on. Past either the link is seeded
	// anew. Defaults 10 GiB for a node, and 24 h.
	RetainBytes Size          `yaml:"retain_bytes"`
	RetainTime  time.Duration `yaml:"retain_time"`

	// HashKeyPrefixes are the rows that are taken: those whose hash key begins with one of them. Empty = all.
	HashKeyPrefixes []string `yaml:"hash_key_prefixes"`
	// RateBytes bounds what is published per second and node. 0 = unbounded.
	RateBytes Size `yaml:"rate_bytes"`

	// SeedFrom is the address of a folder with backups of From, as the nodes of To see it: their first seed takes from there what has not changed since.
	SeedFrom string `yaml:"seed_from,omitempty"`
	// VerifyEvery is the pause between two comparisons of the tables, which To makes in the background. 0 = there are none.
	VerifyEvery time.Duration `yaml:"verify_every,omitempty"`
}

// BothWays says whether rows go from To to From as well.
func (l *Link) BothWays() bool { return l.Direction == Both || l.Direction == Standby }

// Secret names where a secret is; at most one of the two is set.
type Secret struct {
	File string `yaml:"file" json:"file,omitempty"`
	Env  string `yaml:"env" json:"env,omitempty"`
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
