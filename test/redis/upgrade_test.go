//go:build release

package redis

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/services/gateway/expiryrow"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

// These are for exchange. Each command is followed by => and its reply, or by the beginning of that and three dots.
// @ stands for a prefix of the keys.
const (
	writeAsVersion4 = `
		HSET @plain a 1 b 2 => :2
		HSET @session a 1 => :1; EXPIREAT @session 3000002000 => :1; HSET @session b 2 => :1
		HSET @mixed a 1 b 2 => :2; HEXPIREAT @mixed 3000001000 FIELDS 1 a => *1 :1
		HSET @timed a 1 b 2 => :2; HEXPIREAT @timed 3000001000 FIELDS 1 a => *1 :1; HEXPIREAT @timed 3000002000 FIELDS 1 b => *1 :1`

	readAtAnyVersion = `
		HGETALL @plain => *4 $"a $"1 $"b $"2; EXPIRETIME @plain => :-1; HEXPIRETIME @plain FIELDS 2 a b => *2 :-1 :-1
		HGETALL @session => *4 $"a $"1 $"b $"2; EXPIRETIME @session => :3000002000
		HGETALL @mixed => *4 $"a $"1 $"b $"2; EXPIRETIME @mixed => :-1; HEXPIRETIME @mixed FIELDS 2 a b => *2 :3000001000 :-1
		HGETALL @timed => *4 $"a $"1 $"b $"2; EXPIRETIME @timed => :3000002000; HEXPIRETIME @timed FIELDS 1 a => *1 :3000001000`

	// Version 4 shows the expiry of a hash as that of its fields.
	readAtVersion4 = `HEXPIRETIME @session FIELDS 2 a b => *2 :3000002000 :3000002000`
	readAtVersion5 = `HEXPIRETIME @session FIELDS 2 a b => *2 :-1 :-1`

	refusedAtVersion4 = `
		HSETEX @plain EXAT 3000001000 FIELDS 1 c 3 => -ERR this command needs cluster version 5...
		HGETEX @plain EXAT 3000001000 FIELDS 1 a => -ERR this command needs cluster version 5...`

	changeAtVersion5 = `
		HSET @session c 3 => :1; HEXPIREAT @session 3000003000 FIELDS 1 a => *1 :1; EXPIRETIME @session => :3000002000
		HEXPIRETIME @session FIELDS 3 a b c => *3 :3000003000 :-1 :-1
		HSETEX @mixed EXAT 3000003000 FIELDS 1 c 3 => :1; EXPIREAT @mixed 3000002000 => :1
		HEXPIRETIME @mixed FIELDS 3 a b c => *3 :3000001000 :-1 :3000003000
		EXPIREAT @plain 3000002000 => :1`
)

// The expiries of the rows after those exchanges, in seconds since 1970, by hash key and sort key.
var (
	rowsAtVersion4 = map[string]int64{
		"plain a": 0, "plain b": 0,
		"session a": 3000002000, "session b": 3000002000,
		"mixed a": 3000001000, "mixed b": 0,
		"timed a": 3000001000, "timed b": 3000002000,
	}
	rowsAtVersion5 = map[string]int64{
		"plain a": 3000002000, "plain b": 3000002000,
		"session a": 3000002000, "session b": 3000002000, "session c": 3000002000, "session " + expiryrow.SortKey: 3000002000,
		"mixed a": 3000001000, "mixed b": 3000002000, "mixed c": 3000002000, "mixed " + expiryrow.SortKey: 3000002000,
		"timed a": 3000001000, "timed b": 3000002000,
	}
)

// Gateways of release 0.4.0 and of this tree share a table, while its node is upgraded.
//
//suite:norace
func TestHashesThroughAnUpgrade(t *testing.T) {
	t.Parallel()
	released, err := harness.BuildRelease(t.Context(), harness.FourthRelease)
	testenv.Must(t, err)
	s, err := harness.OneNode(released, t.TempDir(), "upgraded", 1)
	testenv.Must(t, err)
	t.Cleanup(s.Kill)
	testenv.Must(t, s.Start(t.Context()))
	pegasus(t, s, "table", "create", "hashes", "--partitions", "2")
	old := hashGateway(t, s, "hashes")
	s.Binary = rig.Binary(t)
	current := hashGateway(t, s, "hashes")

	var prefixes []string
	useBoth := func(node string) {
		for name, gateway := range map[string]string{"old": old, "current": current} {
			prefix := fmt.Sprintf("%s-gateway:%s-node:", name, node)
			exchange(t, gateway, writeAsVersion4, prefix)
			prefixes = append(prefixes, prefix)
		}
		exchange(t, current, refusedAtVersion4, prefixes...)
		exchange(t, old, readAtAnyVersion+";"+readAtVersion4, prefixes...)
		exchange(t, current, readAtAnyVersion+";"+readAtVersion4, prefixes...)
		wantRows(t, s, rowsAtVersion4, prefixes)
	}
	useBoth("old")

	node := s.Nodes[0]
	<-node.Stop(syscall.SIGTERM)
	node.Binary = s.Binary
	testenv.Must(t, s.Start(t.Context()))
	pegasus(t, s, "cluster", "health", "--wait", testenv.Patience.String())
	useBoth("current")

	testenv.Eventually(t, "the node's report of its version", func(ctx context.Context) error {
		return s.Run(ctx, nil, "cluster", "upgrade", "finalize", "--dry-run")
	})
	pegasus(t, s, "cluster", "upgrade", "finalize", "--yes")
	probe := dial(t, current, "2")
	testenv.Await(t, "the new version at the node", func() bool {
		return probe.do(script("HGETEX missing EXAT 3000001000 FIELDS 1 a"))[0][0] == "*1"
	})
	exchange(t, current, readAtAnyVersion+";"+readAtVersion5, prefixes...)
	wantRows(t, s, rowsAtVersion4, prefixes)
	exchange(t, current, changeAtVersion5, prefixes...)
	wantRows(t, s, rowsAtVersion5, prefixes)
}

// exchange sends the commands of text for each prefix, and checks their replies.
func exchange(t *testing.T, gateway, text string, prefixes ...string) {
	t.Helper()
	c := dial(t, gateway, "2")
	defer c.Close()
	for _, prefix := range prefixes {
		for _, words := range script(strings.ReplaceAll(text, "@", prefix)) {
			arrow := slices.Index(words, "=>")
			got := strings.Join(c.do([][]string{words[:arrow]})[0], " ")
			want, partial := strings.CutSuffix(strings.Join(words[arrow+1:], " "), "...")
			if got != want && !(partial && strings.HasPrefix(got, want)) {
				t.Errorf("%q: got %q, want %q", words[:arrow], got, want)
			}
		}
	}
}

// wantRows requires that the table has these rows for each prefix, and no others.
func wantRows(t *testing.T, s *harness.Cluster, rows map[string]int64, prefixes []string) {
	t.Helper()
	got, want := map[string]int64{}, map[string]int64{}
	for _, prefix := range prefixes {
		for name, expires := range rows {
			want[prefix+name] = expires
		}
	}
	testenv.Must(t, s.Scan(t.Context(), "hashes", client.ScanOptions{WithTTL: true}, func(r client.Row) {
		got[fmt.Sprintf("%s %s", r.HashKey, r.SortKey)] = max(r.Expires.Unix(), 0)
	}))
	if !maps.Equal(got, want) {
		t.Errorf("the rows expire at\n%v\nwant\n%v", got, want)
	}
}
