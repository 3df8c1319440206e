package gateway

import (
	"context"
	"fmt"
	"maps"
	"runtime/metrics"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/services/gateway/script"
)

// info reports on the gateway, in the sections and fields that clients read.
func info(_ context.Context, c *call) error {
	g := c.session.gateway
	sections := [][2]string{
		{"Server", fmt.Sprintf("redis_version:%s redis_mode:standalone "+
			"pegasus_version:%s pegasus_table:%s uptime_in_seconds:%d",
			script.RedisVersion, strings.ReplaceAll(g.opts.Version, " ", "_"), c.session.database.table, time.Since(g.began)/time.Second)},
		{"Clients", fmt.Sprintf("connected_clients:%d maxclients:%d blocked_clients:0",
			g.connections.Load(), g.opts.MaxConnections)},
		{"Memory", fmt.Sprintf("used_memory:%d", heapBytes())},
		{"Persistence", "loading:0"},
		{"Stats", fmt.Sprintf("total_connections_received:%d total_commands_processed:%d rejected_connections:%d",
			g.accepted.Load(), g.commands.Load(), g.rejected.Load())},
		{"Replication", "role:master connected_slaves:0"},
		{"Cluster", "cluster_enabled:0"},
	}
	var texts []string
	for _, section := range sections {
		selects := func(arg []byte) bool {
			return slices.Contains([]string{"all", "default", "everything", strings.ToLower(section[0])}, keyword(arg))
		}
		if len(c.args) == 0 || slices.ContainsFunc(c.args, selects) {
			texts = append(texts, "# "+section[0]+"\r\n"+strings.ReplaceAll(section[1], " ", "\r\n")+"\r\n")
		}
	}
	c.verbatim(strings.Join(texts, "\r\n"))
	return nil
}

// heapBytes returns the size of the gateway's heap, without stopping the world.
func heapBytes() uint64 {
	sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// describeCommands is COMMAND. It refuses COMMAND DOCS, so that redis-cli uses its built-in help.
func describeCommands(_ context.Context, c *call) error {
	g := c.session.gateway
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(commands)), func(name string) bool { return g.lookup(name) == nil })
	sub := "info"
	if len(c.args) > 0 {
		sub = keyword(c.args[0])
	}
	switch {
	case sub == "count" && len(c.args) == 1:
		c.integer(int64(len(names)))
	case sub == "list" && len(c.args) == 1:
		c.array(len(names))
		for _, name := range names {
			c.text(name)
		}
	case sub == "info" && len(c.args) > 1:
		c.array(len(c.args) - 1)
		for _, name := range c.args[1:] {
			c.describe(g.lookup(keyword(name)))
		}
	case sub == "info":
		c.array(len(names))
		for _, name := range names {
			c.describe(commands[name])
		}
	default:
		return errorf("unknown subcommand '%s'. The gateway has COMMAND COUNT, LIST and INFO.", clip(c.args[0]))
	}
	return nil
}

// keyPositions are the first key, the last key and the step between keys, as COMMAND reports them.
var keyPositions = map[scope][3]int64{oneKey: {1, 1, 1}, allKeys: {1, -1, 1}, keysAndValues: {1, -1, 2}, geoSet: {1, 1, 1}}

func (r *reply) describe(cmd *command) {
	if cmd == nil {
		r.null()
		return
	}
	r.array(10)
	r.text(cmd.name)
	r.integer(int64(cmd.arity))
	r.array(1)
	switch {
	case cmd.writes:
		r.status("write")
	case cmd.scope == connection:
		r.status("fast")
	default:
		r.status("readonly")
	}
	for _, position := range keyPositions[cmd.scope] {
		r.integer(position)
	}
	for range 4 { // ACL categories, tips, key specifications and subcommands
		r.array(0)
	}
}
