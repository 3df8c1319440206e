package fromredis

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
)

// The library would print the errors that it also returns.
func init() { logging.Disable() }

// replyTimeout bounds the wait for the replies of one pipeline.
const replyTimeout = time.Minute

// Address is a database of a server, with the credentials for it.
type Address struct {
	Host, Port     string
	DB             int
	TLS            bool
	User, Password string
}

// ParseAddress reads a URL. Its error has no part of the URL, where a password could be anywhere.
func ParseAddress(text string) (Address, error) {
	malformed := errors.New("want redis://[USER@]HOST[:PORT][/DATABASE], or rediss:// for TLS, without a query")
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "redis" && u.Scheme != "rediss" || u.Hostname() == "" || strings.ContainsAny(text, "?#") {
		return Address{}, malformed
	}
	db, err := strconv.ParseUint(cmp.Or(strings.TrimPrefix(u.Path, "/"), "0"), 10, 31)
	if err != nil {
		return Address{}, malformed
	}
	password, _ := u.User.Password()
	return Address{Host: u.Hostname(), Port: cmp.Or(u.Port(), "6379"), DB: int(db), TLS: u.Scheme == "rediss",
		User: u.User.Username(), Password: password}, nil
}

// String returns the URL without credentials.
func (a Address) String() string {
	scheme := "redis"
	if a.TLS {
		scheme = "rediss"
	}
	return fmt.Sprintf("%s://%s/%d", scheme, net.JoinHostPort(a.Host, a.Port), a.DB)
}

// server is one that is scanned.
type server struct {
	Address
	tls    *tls.Config // nil without TLS
	index  uint64      // in Source.servers
	before state
	writes writes // set by checkAfterScan
}

// newServer expects a certificate for the name certified.
func newServer(a Address, config *tls.Config, certified string) *server {
	s := &server{Address: a}
	if a.TLS {
		s.tls = cmp.Or(config, &tls.Config{}).Clone()
		s.tls.ServerName = certified
	}
	return s
}

// connect calls use with one connection that is never replaced. A cursor of SCAN therefore cannot
// reach a server that has restarted, where it would skip keys (I1).
func (s *server) connect(ctx context.Context, use func(*redis.Conn) error) error {
	client := redis.NewClient(&redis.Options{
		Addr: net.JoinHostPort(s.Host, s.Port), DB: s.DB, Username: s.User, Password: s.Password, TLSConfig: s.tls,
		Protocol: 2, DisableIdentity: true, MaxRetries: -1, DialerRetries: 1, ReadTimeout: replyTimeout,
	})
	defer client.Close()
	defer context.AfterFunc(ctx, func() { client.Close() })() // interrupts a read
	conn := client.Conn()
	defer conn.Close()
	err := use(conn)
	if err == nil {
		return nil
	} else if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return fmt.Errorf("%s: %w%s", s, err, remedy(err))
}

// remedy explains an error of the server or the network.
func remedy(err error) string {
	if reply, ok := errors.AsType[redis.Error](err); ok {
		switch code, _, _ := strings.Cut(reply.Error(), " "); code {
		case "NOAUTH", "WRONGPASS":
			return "\ncheck the user name in the URL, and --redis-password-file"
		case "NOPERM":
			return "\ngive the user these rights: %R~* +@read +@connection +time +info +cluster|nodes"
		case "MOVED", "ASK", "TRYAGAIN", "CLUSTERDOWN":
			return "\nthe cluster is down, or its slots are moving: repeat the command when it is stable"
		case "LOADING", "MASTERDOWN":
			return "\nrepeat the command when the server has all its data"
		}
		return ""
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return "\ngive the CA of the server with --redis-ca"
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "\nthe server needs a valid certificate for the host in the URL"
	}
	if _, ok := errors.AsType[net.Error](err); ok || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return "\nthe connection failed or was cut off, as by a restart: check that the server is running, that the URL has rediss:// " +
			"only if it uses TLS, and whether it needs --redis-cert; then repeat the command"
	}
	return ""
}

// isReply reports whether err is a reply of the server, so that the connection is still usable.
func isReply(err error) bool {
	var reply redis.Error
	return errors.As(err, &reply)
}

// state is what a server says about itself.
type state struct {
	info  map[string]string // the fields of INFO, or only the mode and role if the user may not run it
	nodes []clusterNode     // nil for a single server
}

// state returns the state of a server that can be scanned, or else an error.
func (s *server) state(ctx context.Context, conn *redis.Conn) (st state, err error) {
	if st.info, err = readInfo(ctx, conn); err != nil {
		return st, err
	}
	switch mode := cmp.Or(st.info["redis_mode"], st.info["server_mode"]); {
	case mode == "sentinel":
		return st, errors.New("the server is a Sentinel: use the address from SENTINEL GET-MASTER-ADDR-BY-NAME")
	case st.info["loading"] == "1" || st.info["async_loading"] == "1":
		return st, errors.New("the server is still loading its data: repeat the command when it has finished")
	case mode == "cluster":
		st.nodes, err = readNodes(ctx, conn)
	case st.info["master_link_status"] == "down":
		err = errors.New("the server is a replica that is syncing or has lost its master, so it may lack keys: " +
			"wait until master_link_status is up, or accept its data with REPLICAOF NO ONE")
	}
	return st, err
}

func readInfo(ctx context.Context, conn *redis.Conn) (map[string]string, error) {
	info := map[string]string{}
	text, err := conn.Info(ctx, "all").Result()
	if err == nil {
		for line := range strings.Lines(text) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
			info[name] = value
		}
		return info, nil
	} else if !isRefused(err) {
		return nil, err
	}
	hello, err := conn.Do(ctx, "hello", 2).Slice() // every user may run it
	if err != nil {
		return nil, fmt.Errorf("the server refuses both INFO and HELLO: %w", err)
	}
	for pair := range slices.Chunk(hello, 2) {
		switch value := fmt.Sprint(pair[len(pair)-1]); pair[0] {
		case "mode":
			info["redis_mode"] = value
		case "role":
			info["role"] = value
		}
	}
	return info, nil
}

// isRefused reports whether the server lacks a command, or does not allow it.
func isRefused(err error) bool {
	return redis.IsPermissionError(err) || redis.HasErrorPrefix(err, "unknown command")
}

// number returns a counter from a field of INFO such as "calls=3,usec=20", or 0.
func (st state) number(field, name string) int64 {
	for part := range strings.SplitSeq(st.info[field], ",") {
		if text, found := strings.CutPrefix(part, name+"="); found {
			n, _ := strconv.ParseInt(text, 10, 64)
			return n
		}
	}
	return 0
}

func (st state) keys(db int) int64 { return st.number(fmt.Sprint("db", db), "keys") }

// calls returns how often a command has succeeded, also in scripts and from a master.
func (st state) calls(command string) int64 {
	return st.number("cmdstat_"+command, "calls") - st.number("cmdstat_"+command, "failed_calls")
}

// checkAfterScan fails if the scan may have skipped keys (I1), and otherwise looks for writes.
func (s *server) checkAfterScan(ctx context.Context) error {
	return s.connect(ctx, func(conn *redis.Conn) error {
		after, err := s.state(ctx, conn)
		if err != nil {
			return err
		}
		same := []string{"run_id", "role", "rdb_last_load_keys_loaded"}
		if after.info["role"] != "master" {
			same = append(same, "master_replid") // a master also changes it when it gets its first replica
		}
		for _, field := range same {
			if after.info[field] != s.before.info[field] {
				return fmt.Errorf("the server restarted, failed over or reloaded its data during the scan (its %s changed), "+
					"so keys may be missing: repeat the command", field)
			}
		}
		if was, is := s.before.self(), after.self(); was.epoch != is.epoch || !slices.Equal(was.slots, is.slots) {
			return errors.New("slots moved during the scan, so keys may be missing: repeat the command when the cluster is stable")
		}
		s.writes, err = findWrites(ctx, conn, s.before, after)
		return err
	})
}

// writes is the evidence of writes during a scan.
type writes struct {
	seen    []string // such as "3 SET"
	unknown string   // why there may have been others
}

// findWrites compares the statistics of the commands that write. Unlike rdb_changes_since_last_save
// and the replication offset, they change neither with BGSAVE nor when a master expires keys.
func findWrites(ctx context.Context, conn *redis.Conn, before, after state) (w writes, _ error) {
	if after.calls("info") <= before.calls("info") || after.calls("config|resetstat") != before.calls("config|resetstat") {
		return writes{unknown: "INFO shows this user no statistics of commands, or they were reset"}, nil
	}
	if after.info["evicted_keys"] != before.info["evicted_keys"] {
		w.seen = append(w.seen, "evictions")
	}
	for field := range after.info {
		command, found := strings.CutPrefix(field, "cmdstat_")
		calls := after.calls(command) - before.calls(command)
		if !found || calls == 0 {
			continue
		}
		flags, err := commandFlags(ctx, conn, command)
		switch {
		case err != nil && !isReply(err):
			return w, err
		case flags == nil:
			w.unknown = "COMMAND INFO does not tell this user which commands write"
		case !slices.Contains(flags, "write"):
		case after.info["role"] != "master" && slices.Contains([]string{"del", "unlink", "hdel"}, command):
			w.unknown = "the replica received deletes, which may have been expiries"
		default:
			w.seen = append(w.seen, fmt.Sprint(calls, " ", strings.ToUpper(command)))
		}
	}
	slices.Sort(w.seen)
	return w, nil
}

// commandFlags returns nil for a command that the server does not describe.
func commandFlags(ctx context.Context, conn *redis.Conn, command string) ([]any, error) {
	reply, err := conn.Do(ctx, "command", "info", command).Slice()
	if err != nil || len(reply) == 0 {
		return nil, err
	}
	description, _ := reply[0].([]any) // name, arity, flags and more
	if len(description) < 3 {
		return nil, nil
	}
	flags, _ := description[2].([]any)
	return flags, nil
}
