package config

import (
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/access"
)

// Client is the configuration of every command that talks to a running cluster.
type Client struct {
	Client ClientKeys `key:"client"`
}

// ClientKeys are the keys of Client. They have a section of their own, so that a server's and a client's variables never mix.
type ClientKeys struct {
	Meta    []string      `key:"meta" flag:"meta" usage:"control plane addresses, 'HOST:PORT,...'" required:"true" desc:"Addresses of control plane members, each HOST:PORT. One reachable member is enough. The default is the cluster that pegasus server --dev or make cluster-up starts."`
	Timeout time.Duration `key:"timeout" flag:"timeout" usage:"timeout of one request" min:"1ms" desc:"Timeout of one request."`
	Output  string        `key:"output" flag:"output" short:"o" usage:"output 'FORMAT': table, json or yaml" oneof:"table json yaml" desc:"Output format of commands that print data."`
	HDFS    HDFS          `key:"hdfs"`
	S3      S3            `key:"s3"`

	Context      string `key:"context" flag:"context" usage:"'NAME' of the cluster and credentials to use; see pegasus context" example:"east" desc:"Context that supplies the addresses and credentials, in place of the current one. Flags override its values, and so do variables unless it is given as a flag."`
	ContextsFile string `key:"contexts_file" example:"/home/alice/contexts.yaml" desc:"File that pegasus context maintains (default: pegasus/contexts.yaml in the user's configuration directory)."`
	TLS          bool   `key:"tls" desc:"Connect with TLS. Each of the following keys implies it."`
	CAFile       string `key:"ca_file" example:"/etc/pegasus/ca.crt" desc:"CA of the cluster's nodes (PEM; default: the system's CAs)."`
	CertFile     string `key:"cert_file" example:"alice.crt" desc:"Client certificate (PEM). Its common name is the principal."`
	KeyFile      string `key:"key_file" example:"alice.key" desc:"Private key of client.cert_file (PEM)."`
	TokenFile    string `key:"token_file" example:"shop.token" desc:"File with a token, in place of a client certificate."`
	ServerName   string `key:"server_name" example:"nodes.east.example" desc:"Name that the certificates of all nodes have (default: the address that is dialled)."`

	BackupKeyFile string `key:"backup_key_file" flag:"key-file" repeat:"true" example:"/etc/pegasus/backup.key" desc:"File with the key of encrypted backups, the same as backup.key_file on the nodes. For several keys, separate their files with commas, or repeat the flag. A copy is encrypted with the first key of the last flag."`

	BackupRequireAuthentication bool `key:"backup_require_authentication" desc:"Like backup.require_authentication on the nodes, for commands that read a backup folder themselves."`
}

// DefaultClient returns the configuration before anything was set.
func DefaultClient() Client {
	return Client{Client: ClientKeys{
		Meta:    []string{"127.0.0.1:34601", "127.0.0.1:34602", "127.0.0.1:34603"},
		Timeout: 10 * time.Second,
		Output:  "table",
		S3:      defaultS3(),
	}}
}

// Validate joins every complaint, each starting with its key.
func (c Client) Validate() error {
	var found complaints
	found.checkTags(c)
	c.Client.S3.check(&found, "client.s3")
	for _, address := range c.Client.Meta {
		found.addError("client.meta", checkAddress(address))
	}
	if access.LooksLikeToken(c.Client.TokenFile) {
		found.add("client.token_file", "give the file that holds the token, not the token")
	}
	return found.err()
}
