package webhdfs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/blob/hdfs/sasl"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
)

// Options say which folder of which HDFS, and who asks. Fields without a comment are those of hdfs.Options.
type Options struct {
	// URL is webhdfs://HOST:PORT/PATH, with several NameNodes separated by commas, or webhdfs://NAMESERVICE/PATH.
	// swebhdfs:// uses TLS.
	URL string
	// CAFile has the authorities of the servers' certificates. Default: those of the system.
	CAFile string

	MustExist, ReadAnyName bool
	User, ConfDir          string
	Kerberos               hadoop.Kerberos
	Replication            int
	CallTimeout, RetryFor  time.Duration
	Logger                 *slog.Logger
}

// IsURL reports whether a storage URL is one of this package.
func IsURL(url string) bool {
	return strings.HasPrefix(url, hadoop.HTTP.Scheme) || strings.HasPrefix(url, hadoop.HTTPS.Scheme)
}

// access is how a cluster is reached. Stores with the same access share connections and tokens.
type access struct {
	scheme    string // http or https
	nameNodes string // separated by commas
	user      string
	kerberos  hadoop.Kerberos
	roots     string // PEM
	timeout   time.Duration
}

// resolve reads the configuration. shown is the URL for messages.
func (o Options) resolve() (a access, root, shown string, err error) {
	who, authority, root, err := hadoop.SplitURL(o.URL)
	if err != nil {
		return a, "", "", err
	}
	a = access{scheme: "http", user: hadoop.User(who, o.User), kerberos: o.Kerberos, timeout: cmp.Or(o.CallTimeout, 30*time.Second)}
	if a.user == "" && !o.Kerberos.Used() {
		return a, "", "", hadoop.ErrNoUser
	}
	protocol := hadoop.HTTP
	if strings.HasPrefix(o.URL, hadoop.HTTPS.Scheme) {
		protocol, a.scheme = hadoop.HTTPS, "https"
	}
	shown = protocol.Scheme + authority + root
	if authority == "" {
		return a, "", "", fmt.Errorf("storage URL %q names no NameNode: use %sHOST:PORT/PATH, or a nameservice", shown, protocol.Scheme)
	}
	conf, err := hadoop.LoadConf(o.ConfDir)
	if err != nil {
		return a, "", "", err
	}
	addresses, addressErr := conf.NameNodes(protocol, authority)
	a.nameNodes = strings.Join(addresses, ",")
	authentication, confErr := conf.Get("hadoop.security.authentication")
	if a.scheme == "http" {
		err = allowsPlain(conf, o.Kerberos.Used())
	} else if o.CAFile != "" {
		a.roots, err = readRoots(o.CAFile)
	}
	return a, root, shown, errors.Join(addressErr, confErr, err, o.Kerberos.Check(strings.EqualFold(authentication, "kerberos")))
}

// allowsPlain refuses HTTP where the configuration demands the protection that hdfs:// would give.
func allowsPlain(conf hadoop.Conf, kerberos bool) error {
	properties := []string{"dfs.encrypt.data.transfer", "dfs.data.transfer.protection"}
	if kerberos { // without it, Hadoop ignores this one
		properties = append(properties, "hadoop.rpc.protection")
	}
	for _, property := range properties {
		value, err := conf.Get(property)
		if err != nil {
			return err
		}
		if levels, err := sasl.ParseLevels(value); err == nil && !levels.AllowPlain() || strings.EqualFold(value, "true") {
			return fmt.Errorf("%w: %s in the Hadoop configuration is %s, and webhdfs:// protects nothing: use swebhdfs://",
				errors.ErrUnsupported, property, value)
		}
	}
	return nil
}

func readRoots(file string) (string, error) {
	pem, err := os.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("hdfs.ca_file: %v", err) // its fs.ErrNotExist must not pass for that of the folder
	}
	if !x509.NewCertPool().AppendCertsFromPEM(pem) {
		return "", fmt.Errorf("hdfs.ca_file: %s has no PEM certificate", file)
	}
	return string(pem), nil
}

func (a access) tlsConfig() *tls.Config {
	config := new(tls.Config)
	if a.roots != "" {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM([]byte(a.roots))
	}
	return config
}
