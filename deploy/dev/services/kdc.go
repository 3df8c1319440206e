package services

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/jars"
)

// Realm is that of a KDC.
const Realm = "EXAMPLE.COM"

// The principals of a secured HDFS, without their realm.
const (
	NameNodePrincipal = "nn/localhost" // "nn" is the superuser
	dataNodePrincipal = "dn/localhost"
	webPrincipal      = "HTTP/localhost"
)

// KDC is a running Kerberos server.
type KDC struct {
	Daemon *Daemon
	Config string // krb5.conf
	Keytab string // the keys of all its principals

	address string
}

// StartKDC starts a KDC that knows the principals of a secured HDFS and these ones (without realm), and waits until it answers. dir is
// a folder of its own. The caller calls Close.
func StartKDC(ctx context.Context, dir string, principals ...string) (*KDC, error) {
	java, cached, err := jars.MiniKDC.WithJava(ctx)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}
	settings := filepath.Join(dir, "kdc.properties")
	text := fmt.Sprintf("org.name=EXAMPLE\norg.domain=COM\nkdc.bind.address=127.0.0.1\nkdc.port=%d\ntransport=TCP\n", ports[0])
	if err := os.WriteFile(settings, []byte(text), 0o644); err != nil {
		return nil, err
	}
	k := &KDC{Config: filepath.Join(dir, "krb5.conf"), Keytab: filepath.Join(dir, "keytab"), address: loopback(ports[0])}
	k.Daemon = &Daemon{
		Name: "KDC", Log: filepath.Join(dir, "kdc.log"),
		command: slices.Concat([]string{java, "-Xmx64m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", cached.ClassPath(), "org.apache.hadoop.minikdc.MiniKdc",
			dir, settings, k.Keytab, NameNodePrincipal, dataNodePrincipal, webPrincipal}, principals),
	}
	if err := launch(ctx, k.ready, k.Daemon); err != nil {
		return nil, err
	}
	return k, nil
}

// ready waits for the banner. The keytab exists earlier, but is rewritten for each principal.
func (k *KDC) ready(ctx context.Context) error {
	return k.Daemon.process.Await(ctx, pollEvery, func() error {
		if !strings.Contains(k.Daemon.Tail(1<<20), "Standalone MiniKdc Running") {
			return fmt.Errorf("%s is not complete yet", k.Keytab)
		}
		c, err := net.DialTimeout("tcp", k.address, time.Second)
		if err != nil {
			return err
		}
		return c.Close()
	})
}

func (k *KDC) daemons() []*Daemon { return []*Daemon{k.Daemon} }

// Close kills the KDC.
func (k *KDC) Close() error { return k.Daemon.Kill() }

// RunKDC starts a KDC for one test; it is gone when the test ends.
func RunKDC(tb testing.TB, principals ...string) *KDC {
	tb.Helper()
	return run(tb, func(ctx context.Context) (*KDC, error) {
		return StartKDC(ctx, filepath.Join(tb.TempDir(), "kdc"), principals...)
	})
}

// secured are the settings of an HDFS that asks for Kerberos, encrypts its calls, and authenticates who reads and writes blocks.
func (k *KDC) secured() map[string]string {
	settings := map[string]string{
		"hadoop.security.authentication": "kerberos",
		"hadoop.security.authorization":  "true",
		"hadoop.rpc.protection":          "privacy",
		"dfs.data.transfer.protection":   "authentication",
		"dfs.block.access.token.enable":  "true",
		// Without this a DataNode wants a port below 1024, or HTTPS.
		"ignore.secure.ports.for.testing": "true",
	}
	for prefix, principal := range map[string]string{"dfs.namenode": NameNodePrincipal, "dfs.datanode": dataNodePrincipal} {
		settings[prefix+".kerberos.principal"] = principal + "@" + Realm
		settings[prefix+".keytab.file"] = k.Keytab
	}
	settings["dfs.web.authentication.kerberos.principal"] = webPrincipal + "@" + Realm
	settings["dfs.web.authentication.kerberos.keytab"] = k.Keytab
	settings["dfs.namenode.kerberos.internal.spnego.principal"] = webPrincipal + "@" + Realm
	return settings
}

// securedWeb are the settings of web servers that ask for Kerberos, except for their metrics.
func (k *KDC) securedWeb() map[string]string {
	const prefix = "hadoop.http.authentication."
	return map[string]string{
		prefix + "type": "kerberos", prefix + "kerberos.principal": webPrincipal + "@" + Realm, prefix + "kerberos.keytab": k.Keytab,
		prefix + "kerberos.endpoint.whitelist": "/jmx",
	}
}
