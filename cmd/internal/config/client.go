package config

import "time"

// Client is the configuration of every command that talks to a running cluster.
type Client struct {
	Client ClientKeys `key:"client"`
}

// ClientKeys are the keys of Client. They have a section of their own, so that a server's and a client's variables never mix.
type ClientKeys struct {
	Meta    []string      `key:"meta" flag:"meta" usage:"control plane addresses, 'HOST:PORT,...'" required:"true" desc:"Addresses of control plane members, each HOST:PORT. One reachable member is enough. The default is the cluster that make cluster-up starts."`
	Timeout time.Duration `key:"timeout" flag:"timeout" usage:"timeout of one request" min:"1ms" desc:"Timeout of one request."`
	Output  string        `key:"output" flag:"output" short:"o" usage:"output 'FORMAT': table, json or yaml" oneof:"table json yaml" desc:"Output format of commands that print data."`
	HDFS    HDFS          `key:"hdfs"`

	BackupKeyFile string `key:"backup_key_file" flag:"key-file" example:"/etc/pegasus/backup.key" desc:"File with the key of encrypted backups, the same as backup.key_file on the nodes."`
}

// DefaultClient returns the configuration before anything was set.
func DefaultClient() Client {
	return Client{Client: ClientKeys{
		Meta:    []string{"127.0.0.1:34601", "127.0.0.1:34602", "127.0.0.1:34603"},
		Timeout: 10 * time.Second,
		Output:  "table",
	}}
}

// Validate joins every complaint, each starting with its key.
func (c Client) Validate() error {
	var found complaints
	found.checkTags(c)
	for _, address := range c.Client.Meta {
		found.addError("client.meta", checkAddress(address))
	}
	return found.err()
}
