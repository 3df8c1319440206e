package bulkload

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/progress"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/storage/fromredis"
)

const redisHelp = `--from-redis reads the strings and hashes of a live Redis or Valkey, with their expiries, for pegasus
redis to serve. URL is redis://[USER@]HOST[:PORT][/DATABASE], or rediss:// for TLS. One node of a
Redis Cluster is enough to find all masters. Keys of other types are invalid rows. A scan is no
snapshot, so stop the writers first. --dry-run reads everything without a cluster, reports what the
gateway cannot serve, and fails if the build would.`

// redisFlags are those for a live Redis.
type redisFlags struct {
	from                        []string
	passwordFile, ca, cert, key string
	rate                        string
}

func (f *redisFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringArrayVar(&f.from, "from-redis", nil,
		"read the Redis at `URL` instead of --input; repeatable, for masters that announce an unreachable address")
	flags.StringVar(&f.passwordFile, "redis-password-file", "", "`FILE` with the password for Redis")
	flags.StringVar(&f.ca, "redis-ca", "", "`FILE` with the CA of the Redis servers (default: the system's CAs)")
	flags.StringVar(&f.cert, "redis-cert", "", "`FILE` with a client certificate for Redis")
	flags.StringVar(&f.key, "redis-key", "", "`FILE` with the key of --redis-cert (default: the same file)")
	flags.StringVar(&f.rate, "redis-rate", "32MiB", "maximum `SIZE` read from each Redis server per second, where a key counts as "+
		units.Bytes(fromredis.KeyCostBytes)+" more; 0 = unlimited")
}

// check refuses the flags that would have no effect.
func (f *redisFlags) check(cmd *cobra.Command) error {
	unused := []string{"redis-password-file", "redis-ca", "redis-cert", "redis-key", "redis-rate"}
	message := "--%s needs --from-redis"
	if len(f.from) > 0 {
		unused = []string{"input", "from-pegasus", "preview", "on-duplicate", "column", "encoding", "ignore-column", "format",
			"separator", "spaces", "no-header", "quote", "escape", "null", "skip-lines", "repeated-header", "time-zone"}
		message = "--from-redis cannot be combined with --%s"
	}
	for _, flag := range unused {
		if cmd.Flags().Changed(flag) {
			return app.Usagef(message, flag)
		}
	}
	return nil
}

func (f *redisFlags) options(a *app.App) (opts fromredis.Options, err error) {
	var rate config.Size
	if err := rate.UnmarshalText([]byte(f.rate)); err != nil {
		return opts, app.Usagef("--redis-rate: %w", err)
	}
	opts.BytesPerSecond = int64(rate)
	opts.WriteRequestBytes = int64(config.DefaultServer().Limits.WriteRequestBytes)
	password, err := f.password()
	if err != nil {
		return opts, app.Preconditionf("--redis-password-file: %w", err)
	}
	for _, url := range f.from {
		address, err := fromredis.ParseAddress(url)
		switch {
		case err != nil:
			return opts, app.Usagef("--from-redis: %w", err)
		case !address.TLS && f.ca+f.cert+f.key != "":
			return opts, app.Usagef("--from-redis %s has no TLS: use rediss://, or omit --redis-ca, --redis-cert and --redis-key", address)
		case address.Password != "" && password != "":
			return opts, app.Usagef("--from-redis %s has a password: remove it, or omit --redis-password-file", address)
		case address.Password != "":
			a.Warn("other users of this machine can see a password in --from-redis: use --redis-password-file")
		case address.User != "" && password == "":
			return opts, app.Usagef("--from-redis %s has a user but no password: add --redis-password-file", address)
		}
		address.Password = cmp.Or(password, address.Password)
		opts.Addresses = append(opts.Addresses, address)
	}
	opts.TLS, err = f.tls()
	return opts, err
}

func (f *redisFlags) password() (string, error) {
	if f.passwordFile == "" {
		return "", nil
	}
	return app.ReadPassword(f.passwordFile)
}

func (f *redisFlags) tls() (*tls.Config, error) {
	settings := &tls.Config{}
	if f.ca != "" {
		settings.RootCAs = x509.NewCertPool()
		if err := pki.AddCAs(settings.RootCAs, "--redis-ca", f.ca); err != nil {
			return nil, app.Preconditionf("%w", err)
		}
	}
	if f.cert != "" {
		pair, err := tls.LoadX509KeyPair(f.cert, cmp.Or(f.key, f.cert))
		if err != nil {
			return nil, app.Preconditionf("--redis-cert %s, with the key in %s: %w", f.cert, cmp.Or(f.key, f.cert), err)
		}
		pki.Present(settings, &pair)
	} else if f.key != "" {
		return nil, app.Usagef("--redis-key needs --redis-cert")
	}
	return settings, nil
}

// importRedis builds a dataset from a live Redis, or only reports on it.
func importRedis(a *app.App, cmd *cobra.Command, f *buildFlags) error {
	ctx := cmd.Context()
	opts, err := f.redis.options(a)
	if err != nil {
		return err
	}
	if err := app.CheckNewFile(filepath.Join(cmp.Or(f.build.Set.Scratch, os.TempDir()), "pegasus-"+rand.Text())); err != nil {
		return fmt.Errorf("the scratch directory is unusable: %v: choose another with --scratch", err)
	}
	bad := &badRows{path: cmp.Or(f.badRows, cmp.Or(f.table, "redis")+".bad-rows.csv"), max: f.maxBadRows}
	if f.dryRun {
		bad.max = -1
		err = checkDestination(ctx, a, f)
	} else {
		err = tableShape(a, cmd, f)
	}
	if err != nil {
		return err
	}
	var reading *progress.Bar
	opts.Bad = bad.add
	opts.Read = func(keys int64) { reading.Add(keys) }
	source, err := fromredis.Open(ctx, opts)
	if err != nil {
		return err
	}
	defer source.Close()
	reading = a.Progress("reading keys", source.Keys())
	if f.dryRun {
		return tryRedis(ctx, a, f, source, reading, bad)
	}
	err = buildSet(ctx, a, f, source, reading, bad)
	if bad.max >= 0 && bad.count > bad.max {
		return fmt.Errorf("%w\n--dry-run counts all of them by reason", err)
	}
	return err
}

// tryRedis reads all keys, whatever --max-bad-rows allows, and then fails if the build would.
func tryRedis(ctx context.Context, a *app.App, f *buildFlags, source *fromredis.Source, reading *progress.Bar, bad *badRows) error {
	_, err := countRows(ctx, &watchedRows{Source: source, app: a})
	reading.Done()
	if err = errors.Join(err, bad.close()); err != nil {
		return err
	}
	result := redisDryRun{DryRun: true, WouldSucceed: f.maxBadRows < 0 || bad.count <= f.maxBadRows,
		BadRows: bad.count, BadFile: bad.made(), Redis: source.Report()}
	a.Warn(result.Redis.Warnings...)
	if err := a.Out.Print(result); err != nil || result.WouldSucceed {
		return err
	}
	return fmt.Errorf("the build would fail: found %s, but --max-bad-rows allows %d; see %s\n"+
		"remove them from Redis, or leave them out with --max-bad-rows %d",
		units.Plural(bad.count, "bad row"), f.maxBadRows, bad.path, bad.count)
}

// redisDryRun is what a dry run prints. A build has the same names for its fields.
type redisDryRun struct {
	DryRun       bool             `json:"dry_run"`
	WouldSucceed bool             `json:"would_succeed"`
	BadRows      int64            `json:"bad_rows"`
	BadFile      string           `json:"bad_rows_file,omitempty"`
	Redis        fromredis.Report `json:"redis"`
}

func (d redisDryRun) Table() render.Table {
	table := render.Table{Columns: []string{"TYPE", "KEYS", "SIZE", "SERVED"}, Right: []int{1, 2}, Empty: "this database has no keys"}
	for _, t := range d.Redis.Types {
		served := "no"
		if t.Served {
			served = "yes"
		}
		table.Rows = append(table.Rows, []string{t.Name, strconv.FormatInt(t.Keys, 10), units.Bytes(uint64(t.Bytes)), served})
	}
	lines := []string{"rows: " + strconv.FormatInt(d.Redis.Rows, 10)}
	for _, line := range redisLines(d.Redis) {
		lines = append(lines, strings.Join(line, ": "))
	}
	table.Note = strings.Join(lines, "\n")
	return table
}

// redisLines are the names and values that both a build and a dry run print.
func redisLines(r fromredis.Report) [][]string {
	lines := [][]string{
		{"read from", strings.Join(r.Servers, ", ")},
		{"written during the scan", r.Written},
		{"gateway flags for the data", cmp.Or(strings.Join(r.GatewayFlags, " "), "none")},
	}
	if r.Vanished > 0 {
		lines = append(lines, []string{"keys expired or deleted meanwhile", strconv.FormatInt(r.Vanished, 10)})
	}
	describe := func(name, noun string, findings []fromredis.Finding) {
		for _, f := range findings {
			examples := strings.Join(f.Examples, ", ")
			if f.Count > int64(len(f.Examples)) {
				examples = "such as " + examples
			}
			lines = append(lines, []string{name, fmt.Sprintf("%s (%s): %s", units.Plural(f.Count, noun), examples, f.Reason)})
		}
	}
	describe("left out", "bad row", r.LeftOut)
	describe("loaded with limits", "key", r.Limited)
	return lines
}
