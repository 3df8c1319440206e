package redis

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

// Each way to change only an expiry is repeated on its own key, from before a load until after it. The rate limit
// makes the load last for seconds.
func TestNewExpiriesDoNotHideLoadedValues(t *testing.T) {
	t.Parallel()
	c, addr, dir := rig.Start(t, 1, "load: {bytes_per_second: 1MiB}\n"), testenv.FreeAddr(t), t.TempDir()
	c.Pegasus("table", "create", "t", "--partitions", "2", "--replicas", "1")
	serve(t, c.Command(context.Background(), "redis", "--table", "t", "--listen", addr, "--hashes", "--timeout", testenv.Patience.String()), addr)
	ways := []struct {
		field, commands string
		changes         bool
	}{
		{"", "EXPIREAT @key @time", true},
		{"", "GETEX @key EXAT @time", true},
		{"", `EVAL return(redis.call('getex',KEYS[1],'exat',ARGV[1])) 1 @key @time`, true},
		{"", "MULTI; EXPIREAT @key @time; PERSIST @key; EXEC", false},
		{"f", "EXPIREAT @key @time", true},
		{"f", "HEXPIREAT @key @time FIELDS 1 f", true},
		{"f", "MULTI; HSET @key other 1; EXPIREAT @key @time; EXEC", true},
		{"f", "MULTI; EXPIREAT @key @time; HPERSIST @key FIELDS 1 f; EXEC", true},
		{"f", "MULTI; HEXPIREAT @key @time FIELDS 1 f; HPERSIST @key FIELDS 1 f; EXEC", false},
	}
	input := []byte("hash_key,sort_key,value\n")
	for i := range 100_000 {
		input = fmt.Appendf(input, "filler%d,,%s\n", i, rand.Text())
	}
	for i, way := range ways {
		c.Pegasus("kv", "set", "t", fmt.Sprint(i), way.field, "old")
		input = fmt.Appendf(input, "%d,%s,loaded\n", i, way.field)
	}
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "rows.csv"), input, 0o600))
	c.Pegasus("bulkload", "build", "--input", filepath.Join(dir, "rows.csv"), "--table", "t", "--to", "file://"+dir+"/set")

	var load errgroup.Group
	loading, ended := context.WithCancel(t.Context())
	load.Go(func() error {
		defer ended()
		_, err := c.Try(loading, "bulkload", "start", "file://"+dir+"/set", "--table", "t", "--wait")
		return err
	})
	gateway, refused := dial(t, addr, "2"), make([]bool, len(ways))
	for at := 3_000_000_000; loading.Err() == nil; at++ {
		for i, way := range ways {
			replies := gateway.do(script(strings.NewReplacer("@key", fmt.Sprint(i), "@time", fmt.Sprint(at)).Replace(way.commands)))
			refused[i] = refused[i] || strings.HasPrefix(replies[len(replies)-1][0], "-ERR a bulk load is running")
		}
	}
	testenv.Must(t, load.Wait())
	for i, way := range ways {
		if got := c.Pegasus("kv", "get", "t", fmt.Sprint(i), way.field); !strings.Contains(got, "loaded") || refused[i] != way.changes {
			t.Errorf("%s: the value is %q, and it was refused: %t", way.commands, got, refused[i])
		}
	}
}
