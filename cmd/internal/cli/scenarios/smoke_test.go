package scenarios

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/inprocess"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// Rows are written, duplicated through the embedded Kafka, backed up to a folder and restored.
func TestSmoke(t *testing.T) {
	t.Parallel()
	kafka, err := embedded.Start(embedded.Options{})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, kafka.Close()) })
	east, west := inprocess.Configure(t, "east", "127.0.0.1")[0], inprocess.Configure(t, "west", "127.0.0.1")[0]
	east.Cluster.ID, west.Cluster.ID = 1, 2
	for _, site := range []config.Server{east, west} {
		inprocess.Start(t, site)
	}
	for _, site := range []config.Server{east, west} {
		operate(t, site, "cluster health --wait 1m")
		operate(t, site, "table create users --partitions 2")
	}
	operate(t, east, "kv set users alice name Alice")

	links := filepath.Join(t.TempDir(), "links.yaml")
	testenv.Must(t, usersLink(kafka, east, west).Write(links))
	operate(t, east, "link apply --all -f "+links)
	awaitRow := func(hashKey, want string) {
		testenv.Eventually(t, hashKey+" at west", func(context.Context) error {
			_, out := pegasus(t, "kv", "get", "users", hashKey, "name", "--meta", west.Listen.Meta)
			return contains(out, want)
		})
	}
	awaitRow("alice", "Alice") // by the initial sync
	operate(t, east, "kv set users bob name Bob")
	awaitRow("bob", "Bob") // through Kafka

	folder := "file://" + t.TempDir()
	operate(t, east, "backup create --tables users --wait --to "+folder)
	operate(t, east, "kv del users bob name")
	operate(t, east, "restore start --table restored --source users --wait --from "+folder)
	testenv.Must(t, contains(operate(t, east, "kv get restored bob name"), "Bob"))
}

// usersLink returns a links file that duplicates the table users between two one-node clusters.
func usersLink(kafka *embedded.Kafka, from, to config.Server) *linksfile.File {
	entry := func(node config.Server) linksfile.Cluster {
		return linksfile.Cluster{Name: node.Cluster.Name, ID: int(node.Cluster.ID), Metas: []string{node.Listen.Meta}}
	}
	return linksfile.New(kafka.Addresses[0], entry(from), entry(to)).Link(linksfile.Link{Table: "users"})
}
