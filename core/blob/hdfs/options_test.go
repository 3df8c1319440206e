package hdfs

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// confDir writes a Hadoop configuration directory with one property per pair.
func confDir(t *testing.T, pairs ...string) string {
	t.Helper()
	var text strings.Builder
	text.WriteString("<configuration>\n")
	for pair := range slices.Chunk(pairs, 2) {
		text.WriteString("<property><name>" + pair[0] + "</name><value> " + pair[1] + "\n</value></property>\n")
	}
	text.WriteString("</configuration>\n")
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "hdfs-site.xml"), []byte(text.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Of two nameservices in one configuration the one that was asked for is used: the library would mix both.
func TestNameNodes(t *testing.T) {
	dir := confDir(t,
		"fs.defaultFS", "hdfs://east", "domain", "dc1.example",
		"dfs.ha.namenodes.east", "nn1, nn2", "dfs.namenode.rpc-address.east.nn1", "a.${domain}:9000", "dfs.namenode.rpc-address.east.nn2", "b.${domain}",
		"dfs.ha.namenodes.west", "nn1", "dfs.namenode.rpc-address.west.nn1", "c.example:8020",
		"dfs.ha.namenodes.broken", "nn1",
		"dfs.blocksize", "64m", "dfs.replication", "2", "dfs.client.use.datanode.hostname", "true")
	for url, want := range map[string]string{
		"hdfs://east/x":             "a.dc1.example:9000 b.dc1.example:8020",
		"hdfs:///x":                 "a.dc1.example:9000 b.dc1.example:8020",
		"hdfs://west/x":             "c.example:8020",
		"hdfs://h:1/x":              "h:1",
		"hdfs://h/x/y/":             "h:8020",
		"hdfs://h:1,i:2,j/x":        "h:1 i:2 j:8020",
		"hdfs://someone@h:1,i:2/x":  "h:1 i:2",
		"hdfs://[::1]:9000,[::2]/x": "[::1]:9000 [::2]:8020",
	} {
		r, err := Options{URL: url, ConfDir: dir}.resolve()
		if got := strings.Join(r.client.Addresses, " "); err != nil || got != want {
			t.Errorf("%s: %q, %v, want %q", url, got, err, want)
		}
		if r.BlockBytes != 64<<20 || r.Replication != 2 || !r.client.UseDatanodeHostname {
			t.Errorf("%s: block %d, replication %d, hostname %v", url, r.BlockBytes, r.Replication, r.client.UseDatanodeHostname)
		}
		if strings.Contains(url, "someone") != (r.User == "someone") {
			t.Errorf("%s: user %q", url, r.User)
		}
	}
	r, err := Options{URL: "hdfs://h/x//y/../z", User: "me", BlockBytes: 1 << 20, Replication: 3, ConfDir: dir}.resolve()
	if err != nil || r.root != "/x/z" || r.User != "me" || r.BlockBytes != 1<<20 || r.Replication != 3 {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestBadOptions(t *testing.T) {
	empty, broken := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(broken, "core-site.xml"), []byte("<configuration><property>"), 0o644); err != nil {
		t.Fatal(err)
	}
	kerberos := confDir(t, "hadoop.security.authentication", "kerberos")
	for want, opts := range map[string]Options{
		"use hdfs://HOST":                    {URL: "file:///x"},
		"has no path":                        {URL: "hdfs://h:1"},
		"not the root of HDFS":               {URL: "hdfs://h:1//"},
		"must not contain":                   {URL: "hdfs://h:1/a?b"},
		"names no NameNode":                  {URL: "hdfs:///x"},
		"use HOST:PORT":                      {URL: "hdfs://h:1,:2/x"},
		"neither core-site.xml":              {URL: "hdfs://h/x", ConfDir: empty},
		"read the Hadoop configuration":      {URL: "hdfs://h/x", ConfDir: broken},
		"has no dfs.namenode.rpc-address":    {URL: "hdfs://n/x", ConfDir: confDir(t, "dfs.ha.namenodes.n", "a")},
		"dfs.blocksize":                      {URL: "hdfs://h/x", ConfDir: confDir(t, "dfs.blocksize", "many")},
		"dfs.replication":                    {URL: "hdfs://h/x", ConfDir: confDir(t, "dfs.replication", "x")},
		"multiple of 512":                    {URL: "hdfs://h/x", BlockBytes: 1000},
		"replication -1":                     {URL: "hdfs://h/x", Replication: -1},
		"must not be negative":               {URL: "hdfs://h/x", CallTimeout: -1},
		"asks for Kerberos":                  {URL: "hdfs://h/x", ConfDir: kerberos},
		"both a keytab":                      {URL: "hdfs://h/x", Kerberos: Kerberos{Keytab: "k", CredentialCache: "c"}},
		"use user@REALM":                     {URL: "hdfs://h/x", Kerberos: Kerberos{Keytab: "k", Principal: "me"}},
		"no service principal":               {URL: "hdfs://h/x", Kerberos: Kerberos{CredentialCache: "c"}},
		"read the credential cache /missing": {URL: "hdfs://127.0.0.1:1/x", Kerberos: Kerberos{CredentialCache: "/missing", ServicePrincipal: "nn/_HOST", Config: testenv.TempFile(t, "file", "[libdefaults]\n")}},
		"read /no/krb5.conf":                 {URL: "hdfs://127.0.0.1:1/x", Kerberos: Kerberos{CredentialCache: "/missing", ServicePrincipal: "nn/_HOST", Config: "/no/krb5.conf"}},
	} {
		if s, err := Open(t.Context(), opts); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, %v", want, s, err)
		} else if opts.Kerberos.used() && errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s passes for a missing folder", want)
		}
	}
}

func TestParseBytes(t *testing.T) {
	for text, want := range map[string]int64{"1": 1, "134217728": 128 << 20, "128m": 128 << 20, "1G": 1 << 30, " 2k ": 2048, "1t": 1 << 40} {
		if got, err := parseBytes(text); err != nil || got != want {
			t.Errorf("%q: %d, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "m", "0", "-1", "1.5g", "99999t", "9223372036854775807k"} {
		if got, err := parseBytes(text); err == nil {
			t.Errorf("%q was read as %d", text, got)
		}
	}
}

// Nobody listens: the error comes at once and says so.
func TestNobodyThere(t *testing.T) {
	start := time.Now()
	_, err := Open(t.Context(), Options{URL: "hdfs://127.0.0.1:1/x"})
	if !errors.Is(err, blob.ErrUnavailable) || !strings.Contains(err.Error(), "connection refused") {
		t.Errorf("got %v", err)
	}
	if took := time.Since(start); took > 30*time.Second {
		t.Errorf("it took %v", took)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Open(ctx, Options{URL: "hdfs://127.0.0.1:1/x"}); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: got %v", err)
	}
}

// What a server says once is shown in one line, with its meaning.
func TestTranslate(t *testing.T) {
	for _, c := range []struct {
		class, message string
		want           error
		again          bool
	}{
		{"org.apache.hadoop.hdfs.protocol.DSQuotaExceededException", "The DiskSpace quota\n\tat java", blob.ErrFull, false},
		{"org.apache.hadoop.hdfs.protocol.FSLimitException$PathComponentTooLongException", "long", fs.ErrInvalid, false},
		{"org.apache.hadoop.hdfs.server.namenode.SafeModeException", "Name node is in safe mode.\nstack", nil, true},
		{"java.io.IOException", "/a can't be moved into an encryption zone.", errors.ErrUnsupported, false},
		{"java.io.IOException", "could only be written to 0 of the 1 minReplication nodes.", nil, true},
	} {
		err, again := translate(remoteError{c.class, c.message})
		if again != c.again || c.want != nil && !errors.Is(err, c.want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v, again %v", c.class, err, again)
		}
	}
}

type remoteError struct{ class, message string }

func (e remoteError) Error() string     { return e.class }
func (e remoteError) Method() string    { return "call" }
func (e remoteError) Desc() string      { return "" }
func (e remoteError) Exception() string { return e.class }
func (e remoteError) Message() string   { return e.message }
