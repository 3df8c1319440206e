package hdfs

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/colinmarc/hdfs/v2"
	"github.com/colinmarc/hdfs/v2/hadoopconf"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
)

// Options say which folder of which HDFS, and who asks.
type Options struct {
	// URL is the folder: hdfs://HOST:PORT/PATH, with several NameNodes as hdfs://HOST:PORT,HOST:PORT/PATH; with a ConfDir also
	// hdfs://NAMESERVICE/PATH, and hdfs:///PATH for its fs.defaultFS. The port is 8020 if none is given. It is made if missing.
	// viewfs://TABLE/PATH and viewfs:///PATH are resolved with the mount tables of ConfDir.
	URL string
	// MustExist makes a folder that is missing an error, fs.ErrNotExist.
	MustExist bool
	// ReadAnyName lets Open and Stat take the names of files that other tools wrote, such as "my rows.csv".
	ReadAnyName bool
	// Shared makes the store use the same few connections as the other such stores of this process that have the
	// same NameNodes, credentials and protection.
	Shared bool
	// User is who asks where there is no Kerberos. Default: $HADOOP_USER_NAME, else the user of this process.
	User string
	// ConfDir is a Hadoop configuration directory (core-site.xml, hdfs-site.xml).
	ConfDir  string
	Kerberos Kerberos
	// Replication and BlockBytes are those of new files. 0: what ConfDir says, else what the NameNode says.
	Replication int
	BlockBytes  int64
	// CallTimeout bounds each step that waits for a server. Default 30 s.
	CallTimeout time.Duration
	// RetryFor is how long, at least, a call is repeated while HDFS fails or does not answer. Default 2 minutes.
	RetryFor time.Duration
	// Logger hears of units that had to be written again. nil for none.
	Logger *slog.Logger

	// staleAfter is the age at which a temporary file belongs to nobody. Default a day. Tests have less patience.
	staleAfter time.Duration
	// dialed wraps connections to a NameNode or DataNode; tests break them.
	dialed func(net.Conn) net.Conn
}

// Kerberos says how to log in: with a principal and its keytab, or with a credential cache that something else keeps fresh. It is
// needed if the configuration directory says that authentication is "kerberos".
type Kerberos struct {
	Principal       string // user@REALM or user/_HOST@REALM, for the keytab
	Keytab          string // file
	CredentialCache string // file; it is read anew at each connection
	Config          string // krb5.conf. Default: $KRB5_CONFIG, else /etc/krb5.conf
	// ServicePrincipal of the NameNodes, such as nn/_HOST. Default: dfs.namenode.kerberos.principal of ConfDir.
	ServicePrincipal string
}

func (k Kerberos) used() bool { return hadoop.Kerberos(k).Used() }

const (
	hdfsScheme         = "hdfs://"
	viewfsScheme       = hadoop.ViewScheme
	defaultCallTimeout = 30 * time.Second
	defaultRetryFor    = 2 * time.Minute
	defaultStaleAfter  = 24 * time.Hour
	chunkBytes         = 512 // bytes per checksum; a block is a multiple
)

// resolved are options after the configuration directory was read.
type resolved struct {
	Options
	client     hdfs.ClientOptions // without connections, and without security, which lies beneath the library
	protection protection
	root       string
	shown      string // address for messages
	webURL     string // the same folder through WebHDFS
}

// resolve checks all options and says everything that is wrong with them.
func (o Options) resolve() (resolved, error) {
	r := resolved{Options: o}
	conf, err := hadoop.LoadConf(o.ConfDir)
	if err != nil {
		return r, err
	}
	if !strings.HasPrefix(o.URL, hdfsScheme) && !strings.HasPrefix(o.URL, viewfsScheme) {
		return r, fmt.Errorf("storage URL %q: use hdfs://HOST:PORT/PATH", blob.WithoutPassword(o.URL))
	}
	who, authority, root, err := hadoop.SplitURL(o.URL)
	if err != nil {
		return r, err
	}
	if strings.HasPrefix(o.URL, viewfsScheme) {
		r.shown = viewfsScheme + authority + root
		if authority, root, err = resolveView(authority, root, conf); err != nil {
			return r, fmt.Errorf("%s: %w", r.shown, err)
		}
	}
	if r.client, err = clientOptions(conf, o.Kerberos.used() && o.Kerberos.ServicePrincipal == ""); err != nil {
		return r, err
	}
	secured := r.client.KerberosClient != nil
	r.client.KerberosClient = nil // dialNameNode logs in
	addresses, addressErr := conf.NameNodes(hadoop.RPC, authority)
	r.client.Addresses, r.root = addresses, root
	r.shown = cmp.Or(r.shown, hdfsScheme+cmp.Or(authority, strings.Join(addresses, ","))+root)
	r.User = hadoop.User(who, o.User)
	r.client.User = r.User
	r.webURL = conf.WebURL(authority, root)
	if who != "" {
		r.webURL = strings.Replace(r.webURL, "://", "://"+who+"@", 1)
	}
	if r.Kerberos.ServicePrincipal != "" {
		r.client.KerberosServicePrincipleName = r.Kerberos.ServicePrincipal
	}
	r.CallTimeout = cmp.Or(r.CallTimeout, defaultCallTimeout)
	r.RetryFor = cmp.Or(r.RetryFor, defaultRetryFor)
	r.staleAfter = cmp.Or(r.staleAfter, defaultStaleAfter)
	r.Logger = cmp.Or(r.Logger, slog.New(slog.DiscardHandler))
	return r, errors.Join(addressErr, r.Kerberos.check(secured, r.client.KerberosServicePrincipleName), r.fileDefaults(conf),
		r.readProtection(conf), r.check())
}

func (r *resolved) readProtection(c hadoop.Conf) (err error) {
	if r.protection, err = protectionOf(c); err != nil || r.Kerberos.used() {
		return err
	}
	ignored, err := r.protection.withoutKerberos()
	for _, property := range ignored {
		r.Logger.Warn("a Hadoop property has no effect without Kerberos", "property", property, "folder", r.shown)
	}
	return err
}

func (r *resolved) check() error {
	var errs []error
	if r.User == "" && !r.Kerberos.used() {
		errs = append(errs, hadoop.ErrNoUser)
	}
	if r.BlockBytes < 0 || r.BlockBytes%chunkBytes != 0 {
		errs = append(errs, fmt.Errorf("%d bytes for a block: use a multiple of %d", r.BlockBytes, chunkBytes))
	}
	if r.Replication < 0 || r.Replication > 512 {
		errs = append(errs, fmt.Errorf("replication %d: use 1 to 512, or 0 for the HDFS default", r.Replication))
	}
	if r.CallTimeout < 0 || r.RetryFor < 0 {
		errs = append(errs, errors.New("time limits must not be negative"))
	}
	return errors.Join(errs...)
}

func (k Kerberos) check(secured bool, service string) error {
	if err := hadoop.Kerberos(k).Check(secured); err != nil || !k.used() || service != "" {
		return err
	}
	return errors.New("no service principal of the NameNodes: give one, such as nn/_HOST, or a configuration directory with dfs.namenode.kerberos.principal")
}

// clientOptions returns the library's options, without addresses. The library sees only the properties
// that it needs, because it panics on an fs.defaultFS that is not a URL.
func clientOptions(c hadoop.Conf, needPrincipal bool) (hdfs.ClientOptions, error) {
	given := hadoopconf.HadoopConf{}
	for _, name := range []string{"hadoop.security.authentication", "dfs.client.use.datanode.hostname"} {
		value, err := c.Get(name)
		if err != nil {
			return hdfs.ClientOptions{}, err
		}
		given[name] = strings.ToLower(strings.Join(strings.Fields(value), ""))
	}
	const principal = "dfs.namenode.kerberos.principal"
	var err error
	if needPrincipal {
		// The library ignores the realm, so a variable in it need not have a value.
		c := hadoop.Conf{principal: strings.Split(c.Expand(c[principal]), "@")[0]}
		given[principal], err = c.Get(principal)
	}
	return hdfs.ClientOptionsFromConf(given), err
}

// fileDefaults takes what the configuration says of new files, where the options say nothing.
func (r *resolved) fileDefaults(c hadoop.Conf) error {
	if r.Replication == 0 {
		value, err := c.Get("dfs.replication")
		if value != "" {
			r.Replication, err = strconv.Atoi(value)
		}
		if err != nil {
			return fmt.Errorf("dfs.replication in %s: %w", r.ConfDir, err)
		}
	}
	if r.BlockBytes == 0 {
		value, err := c.Get("dfs.blocksize")
		if value != "" {
			r.BlockBytes, err = parseBytes(value)
		}
		if err != nil {
			return fmt.Errorf("dfs.blocksize in %s: %w", r.ConfDir, err)
		}
	}
	return nil
}

// parseBytes reads a number of bytes as Hadoop writes it: 134217728, 128m, 1g.
func parseBytes(text string) (int64, error) {
	number, shift := strings.ToLower(strings.TrimSpace(text)), 0
	for i, unit := range []string{"k", "m", "g", "t"} {
		if cut, ok := strings.CutSuffix(number, unit); ok {
			number, shift = cut, 10*(i+1)
		}
	}
	n, err := strconv.ParseInt(number, 10, 64)
	if err != nil || n <= 0 || n > 1<<40>>shift {
		return 0, fmt.Errorf("%q is not a number of bytes", text)
	}
	return n << shift, nil
}

// cluster names the HDFS by its NameNodes.
func (r *resolved) cluster() string { return strings.Join(r.client.Addresses, ",") }
