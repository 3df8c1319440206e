package services

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/pegasuskv/pegasus/internal/testenv/jars"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// HBaseOptions say which HBase to start.
type HBaseOptions struct {
	Dir       string // a folder of its own, for data, settings and logs; made if missing
	HeapBytes int64
	// Properties are added to hbase-site.xml, and override the ones set here.
	Properties map[string]string
}

// HBase is a standalone HBase: master, region server and ZooKeeper in one process, on local files.
type HBase struct {
	Server *Daemon

	java, classPath, dir string
}

// hbaseJVM opens the parts of the JDK that HBase and its Netty use for direct memory.
var hbaseJVM = []string{
	"-Djava.net.preferIPv4Stack=true", "-Dorg.apache.hbase.thirdparty.io.netty.tryReflectionSetAccessible=true",
	"--add-opens=java.base/java.nio=ALL-UNNAMED", "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
	"--add-opens=java.base/java.lang=ALL-UNNAMED", "--add-opens=java.base/java.lang.reflect=ALL-UNNAMED",
	"--add-opens=java.base/java.util=ALL-UNNAMED", "--add-opens=java.base/java.util.concurrent=ALL-UNNAMED",
	"--add-opens=java.base/jdk.internal.ref=ALL-UNNAMED", "--add-opens=java.base/jdk.internal.misc=ALL-UNNAMED",
}

// StartHBase starts an HBase and waits until its master is initialized. On failure nothing is left
// running. The caller calls Close.
func StartHBase(ctx context.Context, opts HBaseOptions) (*HBase, error) {
	java, err := harness.Java17()
	if err != nil {
		return nil, err
	}
	cached, err := jars.HBase.Fetch(ctx)
	if err != nil {
		return nil, err
	}
	conf := filepath.Join(opts.Dir, "conf")
	if err := writeHBaseConf(conf, opts); err != nil {
		return nil, err
	}
	h := &HBase{java: java, classPath: cached.ClassPath(conf), dir: opts.Dir}
	heap := strconv.FormatInt(opts.HeapBytes, 10)
	h.Server = &Daemon{Name: "HBase", Log: filepath.Join(opts.Dir, "hbase.log"), command: slices.Concat(
		[]string{java, "-Xms" + heap, "-Xmx" + heap, "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=50"}, hbaseJVM,
		[]string{"-cp", h.classPath, "org.apache.hadoop.hbase.master.HMaster", "start"},
	)}
	if err := launch(ctx, h.ready, h.Server); err != nil {
		return nil, err
	}
	return h, nil
}

func (h *HBase) ready(ctx context.Context) error {
	return h.Server.process.Await(ctx, pollEvery, func() error {
		if !strings.Contains(h.Server.Tail(1<<20), "Master has completed initialization") {
			return errors.New("the master is not initialized")
		}
		return nil
	})
}

func writeHBaseConf(conf string, opts HBaseOptions) error {
	ports, err := freePorts(3)
	if err != nil {
		return err
	}
	settings := map[string]string{
		"hbase.rootdir":                       "file://" + filepath.Join(opts.Dir, "data"),
		"hbase.tmp.dir":                       filepath.Join(opts.Dir, "tmp"),
		"hbase.zookeeper.quorum":              "127.0.0.1",
		"hbase.zookeeper.property.clientPort": strconv.Itoa(ports[0]),
		"hbase.master.port":                   strconv.Itoa(ports[1]),
		"hbase.regionserver.port":             strconv.Itoa(ports[2]),
		"hbase.master.hostname":               "localhost",
		"hbase.unsafe.regionserver.hostname":  "localhost",
		"hbase.master.ipc.address":            "127.0.0.1",
		"hbase.regionserver.ipc.address":      "127.0.0.1",
		"hbase.master.info.port":              "-1",
		"hbase.regionserver.info.port":        "-1",
		// Without this, a standalone HBase ignores the two ports and picks others.
		"hbase.localcluster.assign.random.ports": "false",
		// Hadoop's default for file:// adds checksum files, and ignores hsync. The raw one calls fsync.
		"fs.file.impl":       "org.apache.hadoop.fs.RawLocalFileSystem",
		"hbase.wal.provider": "filesystem",
	}
	maps.Copy(settings, opts.Properties)
	if err := writeConfiguration(filepath.Join(conf, "hbase-site.xml"), settings); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(conf, "log4j.properties"), []byte(log4j), 0o644)
}

// Client compiles a Java class against HBase's jars, with warnings as errors, and returns the
// command that runs it with this HBase's settings.
func (h *HBase) Client(ctx context.Context, class, source string, jvm ...string) (*exec.Cmd, error) {
	dir := filepath.Join(h.dir, "client")
	file := filepath.Join(dir, class+".java")
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(file, []byte(source), 0o644)); err != nil {
		return nil, err
	}
	// The manifests of the jars name paths that do not exist.
	compile := exec.CommandContext(ctx, h.java, "-XX:TieredStopAtLevel=1", "-m", "jdk.compiler/com.sun.tools.javac.Main",
		"-Xlint:all,-processing,-classfile,-path", "-Werror", "-cp", h.classPath, file)
	if out, err := compile.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("compile %s, which needs a JDK: %w: %s", file, err, out)
	}
	return exec.CommandContext(ctx, h.java, slices.Concat(jvm, hbaseJVM, []string{"-cp", dir + ":" + h.classPath, class})...), nil
}

// Close kills the server.
func (h *HBase) Close() error { return h.Server.Kill() }
