package hdfs

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// writeTree writes files into a new folder, whose path replaces DIR in their text.
func writeTree(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		file := filepath.Join(dir, name)
		testenv.WriteFile(t, file, strings.ReplaceAll(text, "DIR", dir))
	}
	return dir
}

func properties(pairs ...string) (text string) {
	for pair := range slices.Chunk(pairs, 2) {
		text += "<property><name>" + pair[0] + "</name><value>" + pair[1] + "</value></property>\n"
	}
	return text
}

func configuration(parts ...string) string {
	return `<configuration xmlns:xi="http://www.w3.org/2001/XInclude">` + "\n" + strings.Join(parts, "") + "</configuration>"
}

func includeOf(href string) string { return `<xi:include href="` + href + `"/>` }

// Hadoop's own client reads the same directory, and must find the same values and files.
func TestConfigurationAgreesWithHadoop(t *testing.T) {
	t.Setenv("CONF_SET", "set")
	t.Setenv("CONF_EMPTY", "")
	fallback := func(href, name string) string {
		return `<xi:include href="` + href + `"><xi:fallback>` + properties(name, "fallback") + "</xi:fallback></xi:include>"
	}
	target, view := "hdfs://"+cluster.Address+folder(t), mountTablePrefix+"view."
	utf16, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(
		`<?xml version="1.0" encoding="UTF-16"?>` + configuration(properties("utf16", "yes")))
	dir := writeTree(t, map[string]string{
		"core-site.xml": `<!DOCTYPE configuration [<!ENTITY site "paris">]>` + configuration(
			properties("before", "core", "kept", "core", "entity", "&site;", "fs.default.name", "viewfs://view"),
			includeOf("parts/first.xml"), includeOf("DIR/absolute.xml"), includeOf("file://DIR/url.xml"),
			includeOf("utf16.xml"), includeOf("latin1.xml"), includeOf("mounts.xml"),
			fallback("absent.xml", "absent"), fallback("absolute.xml", "present"), properties("after", "core"),
			`<property name="short" value="core" final="true"/>`,
			"<property><name>final</name><value>core</value><final>true</final></property>",
			"<property><name>final.empty</name><final>true</final></property>",
			configuration(properties("\n nested ", "a<!-- comment -->b<![CDATA[<c>]]>"))),
		"hdfs-site.xml": configuration(properties(
			"final", "hdfs", "short", "hdfs", "final.empty", "hdfs", "kept", "", "dfs.block.size", "2m",
			"env", "${env.CONF_SET}/${env.CONF_SET:-a}/${env.CONF_EMPTY:-b}/${env.CONF_EMPTY-c}/${env.CONF_UNSET-d-e}",
			"chain", "${entity}.${env}", "inner", "${env.CONF_UNSET:-${entity}}", "user", "${user.name}",
			"unset", "${entity}${env.CONF_UNSET}${entity}")),
		"parts/first.xml":  configuration(properties("before", "first", "after", "first"), includeOf("parts/second.xml")),
		"parts/second.xml": properties("second", "yes"),
		"absolute.xml":     configuration(properties("absolute", "yes"), includeOf("parts/second.xml")),
		"url.xml":          configuration(properties("url", "yes")),
		"utf16.xml":        utf16,
		"latin1.xml": `<?xml version="1.0" encoding="ISO-8859-1"?><!-- Z` + "\xfc" + `rich -->` +
			configuration(properties("latin1", "yes")),
		"mounts.xml": configuration(properties(view+"link./data", target+"/a", view+"link./data/cold", target+"/b/",
			view+"linkFallback", target+"/c", mountTablePrefix+"whole.linkMergeSlash", target+"/d")),
	})
	want := map[string]string{
		"before": "first", "after": "core", "second": "yes", "absolute": "yes", "url": "yes", "utf16": "yes",
		"latin1": "yes", "absent": "fallback", "present": "", "entity": "paris", "nested": "ab<c>",
		"final": "core", "short": "core", "final.empty": "", "kept": "core",
		"fs.defaultFS": "viewfs://view", "dfs.blocksize": "2m", "env": "set/set/b//d-e", "chain": "paris.set/set/b//d-e",
		"inner": "paris", "user": hadoop.OSUser(), "unset": "paris${env.CONF_UNSET}${entity}",
	}
	c, err := hadoop.LoadConf(dir)
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range want {
		if got := c.Expand(c[name]); got != value {
			t.Errorf("%s is %q, want %q", name, got, value)
		}
	}

	for _, url := range []string{
		"viewfs://view/data/x", "viewfs://view/data/cold", "viewfs://view/database", "viewfs:///data/y", "viewfs://whole/x",
	} {
		s, err := Open(t.Context(), Options{URL: url, ConfDir: dir, User: hadoop.OSUser()})
		if err != nil {
			t.Fatal(err)
		}
		_, err = s.Create(t.Context(), "file", blob.Bytes([]byte(url)))
		if closeErr := s.Close(); err != nil || closeErr != nil || s.String() != url {
			t.Fatalf("%s, shown as %s: %v, %v", url, s, err, closeErr)
		}
		want[url+"/file"] = url
	}
	out, err := cluster.Java(t.Context(), "testdata/ReadConf.java", slices.AppendSeq([]string{dir}, maps.Keys(want))...)
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range want {
		if !strings.Contains(out, "\n"+name+"="+value+"\n") {
			t.Errorf("Hadoop does not read %s as %q", name, value)
		}
	}
	if t.Failed() {
		t.Log(out)
	}
}

func TestIncludeBesideIncludingFile(t *testing.T) {
	c, err := hadoop.LoadConf(writeTree(t, map[string]string{
		"core-site.xml": configuration(includeOf("parts/a.xml")),
		"parts/a.xml":   configuration(includeOf("b.xml")), "parts/b.xml": properties("b", "yes"),
	}))
	if err != nil || c["b"] != "yes" {
		t.Errorf("%v, %v", c, err)
	}
}

func TestBadConfiguration(t *testing.T) {
	for want, text := range map[string]string{
		"core-site.xml:2: the included file": includeOf("absent.xml"),
		"core-site.xml includes itself":      includeOf("back.xml"),
		"broken.xml: XML syntax error":       `<xi:include href="broken.xml"><xi:fallback/></xi:include>`,
		"copy it to a local file":            includeOf("http://127.0.0.1:1/a.xml"),
		"has no href":                        "<xi:include/>",
		"inside <value>":                     properties("a", includeOf("back.xml")),
		"environment variable CONF_UNSET":    properties("fs.defaultFS", "hdfs://${env.CONF_UNSET}:8020"),
		"${typo}: define that property":      properties("hadoop.security.authentication", "${typo}"),
		"refers to itself":                   properties("fs.defaultFS", "hdfs://${fs.defaultFS}"),
		"use viewfs:///PATH":                 properties("fs.defaultFS", "viewfs://view"),
	} {
		dir := writeTree(t, map[string]string{
			"core-site.xml": configuration(text), "back.xml": includeOf("./core-site.xml"), "broken.xml": "<a>",
		})
		if _, err := (Options{URL: "hdfs:///x", ConfDir: dir}).resolve(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestNameservicesAndMounts(t *testing.T) {
	const view = mountTablePrefix + "view."
	dir := confDir(t, "fs.defaultFS", "hdfs://${env.CONF_UNSET}", "dfs.namenode.kerberos.principal", "${unused}",
		"dfs.nameservices", "only", "dfs.namenode.rpc-address", "only.example:9000",
		"dfs.namenode.rpc-address.single", "single.example:9000", "dfs.namenode.rpc-address.host", "0.0.0.0:9000",
		"dfs.ha.namenodes.ha", "a,b,", "dfs.namenode.rpc-address.ha.a", "a:1", "dfs.namenode.rpc-address.ha.b", "b:1",
		"dfs.client.failover.proxy.provider.ha", "ConfiguredFailoverProxyProvider",
		view+"link./user/", "hdfs://ha/home", view+"link./user/old/2020", "hdfs://single", view+"link./s3", "s3a://bucket",
		view+"linkNfly.minReplication=2./copies", "hdfs://ha/a,hdfs://single/a", view+"homedir", "/user",
		view+"linkRegex.^/user/re(\\d+)", "hdfs://ha/$1")
	for url, want := range map[string]string{
		"hdfs://single/x":                "single.example:9000 /x",
		"hdfs://single:1/x":              "single:1 /x",
		"hdfs://only/x":                  "only.example:9000 /x",
		"hdfs://host/x":                  "host:9000 /x",
		"hdfs://ha:8020/x":               "a:1,b:1 /x",
		"viewfs://view/user/x":           "a:1,b:1 /home/x",
		"viewfs://view/user/old/2020/x":  "single.example:9000 /x",
		"viewfs://view/user/old/2020":    "it is the root of hdfs://single",
		"viewfs://view/user/old":         "contains the mount point /user/old/2020",
		"viewfs://view/users":            "has no link for /users",
		"viewfs://view/s3/x":             `leads to "s3a://bucket"`,
		"viewfs://view/copies/x":         "subject to " + view + "linkNfly",
		"viewfs://view/user/re1/backups": "subject to " + view + "linkRegex",
		"viewfs://other/x":               "has no " + mountTablePrefix + "other.link",
	} {
		r, err := Options{URL: url, ConfDir: dir}.resolve()
		got := strings.Join(r.client.Addresses, ",") + " " + r.root
		if err == nil && got != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %q, %v; want %q", url, got, err, want)
		}
		if err := blob.CheckURL(url); err != nil {
			t.Error(err)
		}
	}
}
