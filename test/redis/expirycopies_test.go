//go:build release

package redis

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
	"github.com/pegasuskv/pegasus/internal/testenv/twosites"
)

// A field's name says when its own expiry is, relative to that of a key with one.
const bothExpiries = `
	HSET fields after 1 at 2 before 3 none 4; HEXPIREAT fields 3000001000 FIELDS 1 before
	HEXPIREAT fields 3000002000 FIELDS 1 at; HEXPIREAT fields 3000003000 FIELDS 1 after

	HSETEX key-last EXAT 3000003000 FIELDS 1 after 1; HSETEX key-last EXAT 3000002000 FIELDS 1 at 2
	HSETEX key-last EXAT 3000001000 FIELDS 1 before 3; HSET key-last none 4; EXPIREAT key-last 3000002000

	HSET key-first after 1 at 2 before 3 none 4; EXPIREAT key-first 3000002000; HEXPIREAT key-first 3000001000 FIELDS 1 before
	HEXPIREAT key-first 3000002000 FIELDS 1 at; HEXPIREAT key-first 3000003000 FIELDS 1 after

	HSETEX only-own EXAT 3000001000 FIELDS 1 before 1
	HSET only-key none 1; EXPIREAT only-key 3000002000
	HSETEX persisted EXAT 3000003000 FIELDS 1 after 1; HSET persisted none 2; EXPIREAT persisted 3000002000; PERSIST persisted
	HSETEX reused EXAT 3000003000 FIELDS 1 after 1; EXPIREAT reused 3000002000; DEL reused; HSET reused none 1
	HSETEX old-name EXAT 3000003000 FIELDS 1 after 1; HSET old-name none 2; EXPIREAT old-name 3000002000; RENAME old-name renamed
`

var keysWithBothExpiries = strings.Fields("fields key-last key-first only-own only-key persisted reused old-name renamed")

// readExpiries returns the commands that show the fields and all expiries of hashes.
func readExpiries(keys ...string) (commands [][]string) {
	for _, key := range keys {
		commands = append(commands, script(strings.ReplaceAll("HGETALL key; EXPIRETIME key; HEXPIRETIME key FIELDS 4 after at before none", "key", key))...)
	}
	return commands
}

// sameReplies is compare without its tolerance for times.
func (s servers) sameReplies(t *testing.T, commands [][]string) error {
	redis, gateway := dial(t, s.redis, "2"), dial(t, s.gateway, "2")
	defer redis.Close()
	defer gateway.Close()
	want := redis.do(commands)
	for i, got := range gateway.do(commands) {
		same := slices.Equal(got, want[i])
		if commands[i][0] == "HGETALL" { // whose order is undefined
			same = got[0] == want[i][0] && sortedPairs(got[1:]) == sortedPairs(want[i][1:])
		}
		if !same {
			return fmt.Errorf("%q: the gateway replies %q, Redis %q", commands[i], got, want[i])
		}
	}
	return nil
}

// The copies must answer as a Redis that has got the same commands.
//
//suite:norace
func TestBothExpiriesAtAStandbyAndAfterARestore(t *testing.T) {
	t.Parallel()
	ctx, table := t.Context(), twosites.Table(0)
	kafka, err := embedded.Start(embedded.Options{})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, kafka.Close()) })
	sites, err := twosites.Start(ctx, twosites.Options{
		Binary: rig.Binary(t), Dir: t.TempDir(), Broker: kafka.Addresses[0], Nodes: 1, Tables: 1, Manual: true,
	})
	t.Cleanup(func() { testenv.Must(t, sites.Close()) })
	testenv.Must(t, err)
	redis := release{program: newestRedis(t)}.start(t).addr
	through := func(site int, table string) servers {
		return servers{redis, hashGateway(t, sites.Cluster(site), table)}
	}
	writer, standby := through(0, table), through(1, table)
	read := readExpiries(keysWithBothExpiries...)

	testenv.Must(t, writer.sameReplies(t, script(bothExpiries)))
	testenv.Must(t, writer.sameReplies(t, read))
	testenv.Eventually(t, "the hashes at the standby", func(context.Context) error { return standby.sameReplies(t, read) })

	folder := "file://" + t.TempDir()
	pegasus(t, sites.Cluster(0), "backup", "create", "--tables", table, "--to", folder, "--wait")
	pegasus(t, sites.Cluster(0), "restore", "start", "--table", "restored", "--source", table, "--from", folder, "--wait")
	restored := through(0, "restored")
	testenv.Must(t, restored.sameReplies(t, read))

	// Lifting a key's expiry brings out the later ones of its fields, so both copies must have stored those.
	testenv.Must(t, sites.Run(ctx, 0, nil, "link", "switchover", table, "--to", twosites.Names[1]))
	changes := script("PERSIST key-first; EXPIREAT key-last 3000004000; HSET only-own none 2; EXPIREAT fields 3000000500; PERSIST renamed")
	testenv.Must(t, standby.sameReplies(t, changes))
	dial(t, restored.gateway, "2").do(changes)
	testenv.Must(t, standby.sameReplies(t, read))
	testenv.Must(t, restored.sameReplies(t, read))
	testenv.Eventually(t, "the changes at the former writer", func(context.Context) error { return writer.sameReplies(t, read) })
}

// hashGateway returns the address of a gateway, of the cluster's Binary, for a table that exists.
func hashGateway(t *testing.T, c *harness.Cluster, table string) string {
	addr := testenv.FreeAddr(t)
	serve(t, c.Command(context.Background(), "redis", "--table", table, "--listen", addr, "--timeout", testenv.Patience.String(),
		"--hashes", "--atomic-per-key"), addr)
	return addr
}
