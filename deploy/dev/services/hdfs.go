package services

import (
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/jars"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// HDFSOptions say which HDFS to start.
type HDFSOptions struct {
	Dir       string // a folder of its own, for data, settings and logs; made if missing
	DataNodes int    // 0 = 1
	// Properties are added to the settings of every daemon, and win over ours.
	Properties map[string]string
	// KDC, if not nil, makes it ask for Kerberos.
	KDC *KDC
	// Measured gives the daemons, and what Java runs, memory and a compiler as in production. By default they start fast and stay small.
	Measured bool
	// DefaultTimers leaves the heartbeats as Hadoop ships them: a dead DataNode counts as alive for ten minutes.
	DefaultTimers bool
	// HA adds a second NameNode, which starts as a standby. Their nameservice is "ns".
	HA bool
	// TLS makes the daemons serve HTTPS too, and with a KDC ask for Kerberos there. It needs openssl.
	TLS bool
	// Keys gives the daemons a key for an encryption zone.
	Keys bool

	detached bool
}

// HDFS is a running HDFS: a NameNode and its DataNodes. Its fields are not to be changed.
type HDFS struct {
	NameNode  *Daemon
	DataNodes []*Daemon
	Address   string   // of the NameNode, host:port
	ConfDir   string   // a Hadoop configuration directory for clients
	DataDirs  []string // where each DataNode keeps its blocks
	// DataAddresses are where each DataNode takes and gives blocks, host:port.
	DataAddresses []string

	SecondNameNode *Daemon // with HA
	SecondAddress  string
	CAFile         string // with TLS

	webs, secureWebs []string // the HTTP and HTTPS addresses of the NameNodes
	dataWebs         []string // those of the DataNodes
	jvm              []string
	env              []string // further variables of what Java runs
}

// StartHDFS starts an HDFS and waits until it takes files (Ready). On failure nothing is left running. The caller calls Close.
func StartHDFS(ctx context.Context, opts HDFSOptions) (*HDFS, error) {
	opts.DataNodes = max(opts.DataNodes, 1)
	size := smallJVM
	if opts.Measured {
		size = []string{"-Xmx1g"}
	}
	jvm, cached, err := hadoopJVM(ctx, size)
	if err != nil {
		return nil, err
	}
	// The web servers unpack their pages there, and leave them behind when they are killed.
	temporary := filepath.Join(opts.Dir, "tmp")
	if err := os.MkdirAll(temporary, 0o755); err != nil {
		return nil, err
	}
	jvm = slices.Insert(slices.Clone(jvm), 1, "-Djava.io.tmpdir="+temporary)
	if opts.KDC != nil {
		jvm = slices.Insert(jvm, 1, "-Djava.security.krb5.conf="+opts.KDC.Config)
	}
	metrics := filepath.Join(opts.Dir, "metrics")
	if err := writeMetricsPeriod(metrics); err != nil {
		return nil, err
	}
	jvm[len(jvm)-1] += ":" + metrics // the class path
	h, err := newHDFS(opts, jvm)
	if err != nil {
		return nil, err
	}
	if opts.TLS {
		if err := h.serveTLS(ctx, metrics); err != nil {
			return nil, err
		}
	}
	if opts.Keys {
		if _, err := h.Java(ctx, "org.apache.hadoop.crypto.key.KeyShell", "create", zoneKey, "-provider", keyProvider(opts.Dir)); err != nil {
			return nil, err
		}
	}
	if err := h.format(ctx, opts.Dir, cached); err != nil {
		return nil, err
	}
	if err := launch(ctx, h.Ready, h.daemons()...); err != nil {
		return nil, err
	}
	if opts.HA {
		if err := h.Transition(ctx, 0, "Active"); err != nil {
			return nil, errors.Join(err, h.Close())
		}
	}
	return h, nil
}

// smallJVM are the options of a JVM that starts fast and stays small. A DataNode unlocks an encryption zone's key for each
// request, so key stores get the least number of hash rounds that Java allows.
var smallJVM = []string{
	"-Xms16m", "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote",
	"-Djdk.jceks.iterationCount=10000",
}

// HadoopJVM is the command line of a small JVM with Hadoop's class path.
func HadoopJVM(ctx context.Context) ([]string, error) {
	jvm, _, err := hadoopJVM(ctx, smallJVM)
	return jvm, err
}

// hadoopJVM is the command line of a JVM of some size with Hadoop's class path.
func hadoopJVM(ctx context.Context, size []string) ([]string, jars.Fetched, error) {
	java, cached, err := jars.Hadoop.WithJava(ctx)
	if err != nil {
		return nil, jars.Fetched{}, err
	}
	// The jars lack the pages of the web server, without which a NameNode does not start: empty folders do.
	web := filepath.Join(cached.Dir, "web")
	err = jars.Once(ctx, web, func(temporary string) error {
		for _, dir := range []string{"hdfs", "datanode", "static"} {
			if err := os.MkdirAll(filepath.Join(temporary, "webapps", dir, "WEB-INF"), 0o755); err != nil {
				return err
			}
		}
		return os.WriteFile(filepath.Join(temporary, "log4j.properties"), []byte(log4j), 0o644)
	})
	if err != nil {
		return nil, jars.Fetched{}, err
	}
	const opens = "--add-opens=java.base/java.lang=ALL-UNNAMED" // or WebHDFS fails every request
	return slices.Concat([]string{java}, size, []string{opens, "-Dhadoop.home.dir=" + cached.Dir, "-cp", cached.ClassPath(web)}), cached, nil
}

const log4j = `log4j.rootLogger=INFO,console
log4j.appender.console=org.apache.log4j.ConsoleAppender
log4j.appender.console.target=System.err
log4j.appender.console.layout=org.apache.log4j.PatternLayout
log4j.appender.console.layout.ConversionPattern=%d{ISO8601} %p %c{1}: %m%n
`

// The classes of the daemons.
const (
	nameNodeClass = "org.apache.hadoop.hdfs.server.namenode.NameNode"
	dataNodeClass = "org.apache.hadoop.hdfs.server.datanode.DataNode"
)

// newHDFS writes the settings; nothing runs yet.
func newHDFS(opts HDFSOptions, jvm []string) (*HDFS, error) {
	ports, err := freePorts(6 + 4*opts.DataNodes)
	if err != nil {
		return nil, err
	}
	next := func() (address string) {
		address, ports = loopback(ports[0]), ports[1:]
		return address
	}
	h := &HDFS{Address: next(), webs: []string{next()}, secureWebs: []string{next()}, ConfDir: filepath.Join(opts.Dir, "conf"), jvm: slices.Clone(jvm)}
	h.jvm[len(jvm)-1] += ":" + h.ConfDir // the class path, where Hadoop's own tools look for their settings
	if opts.HA {
		h.SecondAddress = next()
		h.webs = append(h.webs, next())
		h.secureWebs = append(h.secureWebs, next())
	}
	common := h.settings(opts)
	for i, daemon := range []**Daemon{&h.NameNode, &h.SecondNameNode}[:len(h.webs)] {
		number := []string{"", "2"}[i]
		own, settings := filepath.Join(opts.Dir, "namenode"+number), maps.Clone(common)
		if opts.HA {
			settings["dfs.ha.namenode.id"], settings["dfs.namenode.name.dir"] = nameNodeID(i), "file://"+own
		}
		if err := writeConfiguration(own+".xml", settings); err != nil {
			return nil, err
		}
		*daemon = &Daemon{
			Name: "NameNode" + number, Log: own + ".log", detached: opts.detached,
			command: slices.Concat(jvm, []string{nameNodeClass, "-conf", own + ".xml"}),
		}
	}
	for i := range opts.DataNodes {
		name := fmt.Sprintf("datanode%d", i+1)
		data := filepath.Join(opts.Dir, name)
		settings := maps.Clone(common)
		maps.Copy(settings, map[string]string{
			"dfs.datanode.data.dir":      "file://" + data,
			"dfs.datanode.address":       next(),
			"dfs.datanode.http.address":  next(),
			"dfs.datanode.ipc.address":   next(),
			"dfs.datanode.https.address": next(),
			"dfs.datanode.hostname":      "127.0.0.1",
		})
		file := filepath.Join(opts.Dir, name+".xml")
		if err := writeConfiguration(file, settings); err != nil {
			return nil, err
		}
		h.dataWebs = append(h.dataWebs, settings["dfs.datanode.http.address"])
		h.DataDirs = append(h.DataDirs, data)
		h.DataAddresses = append(h.DataAddresses, settings["dfs.datanode.address"])
		h.DataNodes = append(h.DataNodes, &Daemon{
			Name: fmt.Sprintf("DataNode %d", i+1), Log: filepath.Join(opts.Dir, name+".log"), detached: opts.detached,
			command: slices.Concat(jvm, []string{dataNodeClass, "-conf", file}),
		})
	}
	if opts.KDC != nil {
		h.env = opts.KDC.HadoopLogin(NameNodePrincipal)
	}
	return h, h.writeConfDir(common)
}

func (h *HDFS) settings(opts HDFSOptions) map[string]string {
	settings := map[string]string{
		"fs.defaultFS":                                         "hdfs://" + h.Address,
		"hadoop.tmp.dir":                                       filepath.Join(opts.Dir, "tmp"),
		"hadoop.security.group.mapping":                        "org.apache.hadoop.security.NullGroupsMapping",
		"dfs.namenode.name.dir":                                "file://" + filepath.Join(opts.Dir, "namenode"),
		"dfs.namenode.rpc-address":                             h.Address,
		"dfs.namenode.http-address":                            h.webs[0],
		"dfs.namenode.https-address":                           h.secureWebs[0],
		"dfs.replication":                                      "1",
		"dfs.blocksize":                                        "8388608",
		"dfs.namenode.fs-limits.min-block-size":                "1048576",
		"dfs.namenode.safemode.extension":                      "0",
		"dfs.namenode.safemode.min.datanodes":                  "1",
		"dfs.namenode.handler.count":                           "4",
		"dfs.namenode.service.handler.count":                   "2",
		"dfs.datanode.handler.count":                           "3",
		"dfs.datanode.du.reserved":                             "0",
		"dfs.client.read.shortcircuit":                         "false",
		"dfs.namenode.datanode.registration.ip-hostname-check": "false",
	}
	if !opts.DefaultTimers { // a dead DataNode is given up after 14 s, and offered to clients until then
		settings["dfs.heartbeat.interval"], settings["dfs.namenode.heartbeat.recheck-interval"] = "1", "2000"
	}
	if opts.KDC != nil {
		maps.Copy(settings, opts.KDC.secured())
	}
	if opts.TLS {
		settings["dfs.http.policy"] = "HTTP_AND_HTTPS"
	}
	if opts.TLS && opts.KDC != nil {
		maps.Copy(settings, opts.KDC.securedWeb())
	}
	if opts.Keys {
		settings["hadoop.security.key.provider.path"] = keyProvider(opts.Dir)
	}
	if opts.HA {
		maps.Copy(settings, h.pair(opts.Dir, []string{h.Address, h.SecondAddress}))
	}
	maps.Copy(settings, opts.Properties)
	return settings
}

// writeConfDir makes a directory such as an administrator of HDFS hands out.
func (h *HDFS) writeConfDir(settings map[string]string) error {
	core := map[string]string{}
	site := map[string]string{}
	for name, value := range settings {
		if strings.HasPrefix(name, "dfs.") {
			site[name] = value
		} else {
			core[name] = value
		}
	}
	return errors.Join(writeConfiguration(filepath.Join(h.ConfDir, "core-site.xml"), core), writeConfiguration(filepath.Join(h.ConfDir, "hdfs-site.xml"), site))
}

// format gives the NameNode an empty name space. Formatting takes a JVM some seconds, so the result is kept beside the jars and
// copied: every HDFS of this machine has the same ids, which disturbs nobody as none knows of the other.
func (h *HDFS) format(ctx context.Context, dir string, cached jars.Fetched) error {
	empty := filepath.Join(cached.Dir, "formatted")
	err := jars.Once(ctx, empty, func(temporary string) error {
		file := temporary + ".xml"
		defer os.Remove(file)
		err := writeConfiguration(file, map[string]string{"fs.defaultFS": "hdfs://" + h.Address, "dfs.namenode.name.dir": "file://" + temporary})
		if err != nil {
			return err
		}
		_, err = HadoopTool(ctx, nameNodeClass, "-conf", file, "-format", "-nonInteractive", "-force")
		return err
	})
	if err != nil {
		return fmt.Errorf("format a NameNode: %w", err)
	}
	if err = os.CopyFS(filepath.Join(dir, "namenode"), os.DirFS(empty)); err != nil || h.SecondNameNode == nil {
		return err
	}
	return formatPair(dir)
}

func (h *HDFS) daemons() []*Daemon {
	all := append([]*Daemon{h.NameNode}, h.DataNodes...)
	if h.SecondNameNode != nil {
		all = append(all, h.SecondNameNode)
	}
	return all
}

// Ready waits until the NameNode has left safe mode and hears every DataNode that runs. After a DataNode was killed it is counted
// as heard for 14 s, or for ten minutes with DefaultTimers.
func (h *HDFS) Ready(ctx context.Context) error {
	err := poll(ctx, func() error {
		if err := h.NameNode.process.Ended(); err != nil {
			return harness.Abort(err)
		}
		want := 0
		for _, node := range h.DataNodes {
			if node.Running() {
				want++
			}
		}
		for _, web := range h.webs {
			state, live, err := nameNodeState(ctx, web)
			if err != nil {
				return err
			}
			if state != "Operational" || live < want {
				return fmt.Errorf("the NameNode is in state %q and hears %d of %d DataNodes", state, live, want)
			}
		}
		return nil
	})
	if err != nil {
		for _, node := range h.DataNodes {
			err = errors.Join(err, node.process.Ended())
		}
		return fmt.Errorf("wait for HDFS at %s: %w", h.Address, err)
	}
	return nil
}

// LiveDataNodes asks the NameNode how many DataNodes it counts on.
func (h *HDFS) LiveDataNodes(ctx context.Context) (int, error) {
	_, live, err := nameNodeState(ctx, h.webs[0])
	return live, err
}

func nameNodeState(ctx context.Context, web string) (state string, live int, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	bean, err := readBean[struct {
		FSState          string
		NumLiveDataNodes int
	}](ctx, web, "service=NameNode,name=FSNamesystemState")
	return bean.FSState, bean.NumLiveDataNodes, err
}

// Java runs a tool of Hadoop, such as org.apache.hadoop.hdfs.tools.DFSAdmin, and returns what it printed.
// With a KDC, the tool logs in as the superuser.
func (h *HDFS) Java(ctx context.Context, class string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, h.jvm[0], slices.Concat(h.jvm[1:], []string{class}, args)...)
	cmd.Env = append(os.Environ(), h.env...)
	return jars.Output(cmd)
}

// HadoopLogin returns the environment variables that make Hadoop's Java client log in as a principal
// (without realm).
func (k *KDC) HadoopLogin(principal string) []string {
	return []string{"KRB5PRINCIPAL=" + principal + "@" + Realm, "KRB5KEYTAB=" + k.Keytab}
}

// Close kills the daemons: what they stored goes with their folder.
func (h *HDFS) Close() error { return killAll(h.daemons()...) }

// writeConfiguration writes a file of Hadoop's settings.
func writeConfiguration(path string, settings map[string]string) error {
	type property struct {
		Name  string `xml:"name"`
		Value string `xml:"value"`
	}
	var list struct {
		XMLName    xml.Name   `xml:"configuration"`
		Properties []property `xml:"property"`
	}
	for _, name := range sortedKeys(settings) {
		list.Properties = append(list.Properties, property{name, settings[name]})
	}
	text, err := xml.MarshalIndent(list, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}

func sortedKeys(m map[string]string) []string { return slices.Sorted(maps.Keys(m)) }

// HadoopTool runs a tool of Hadoop that needs no HDFS, and returns what it printed.
func HadoopTool(ctx context.Context, class string, args ...string) (string, error) {
	jvm, err := HadoopJVM(ctx)
	if err != nil {
		return "", err
	}
	return (&HDFS{jvm: jvm}).Java(ctx, class, args...)
}
