//go:build release

package spark_test

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

const (
	keyWarning = "is sent to executors unencrypted"
	// jvmOptions make short-lived JVMs start fast and stay small.
	jvmOptions = "-XX:+UseSerialGC -XX:TieredStopAtLevel=1"
	// clusterLimit bounds every wait. It allows for a machine that runs other tests as well.
	clusterLimit = 15 * time.Minute
)

// standalone is a Spark installation made of Maven artifacts, with a master and a two-core worker.
type standalone struct {
	t      *testing.T
	home   string
	scala  string
	java   string
	master string // its spark:// URL
}

// TestStandaloneCluster submits ClusterJob.java with the connector's jar in --jars, and kills one executor
// while it reads and one while it writes. The stored rows are those of the encrypted backup on HDFS.
//
//suite:soak
func TestStandaloneCluster(t *testing.T) {
	dir, remote := t.TempDir(), "hdfs://"+services.RunHDFS(t, services.HDFSOptions{}).Address+"/test"
	want, stored := makeData(t, dir, remote), thirdRows(secondRows(firstRows()))
	start := time.Now()
	c := installSpark(t)
	c.startDaemons()
	out := t.TempDir()
	args := []string{
		"--master", c.master, "--class", "io.github.pegasuskv.spark.cluster.ClusterJob",
		"--jars", absolute(t, "connector/target/pegasus-spark.jar"), "--files", filepath.Join(dir, "backup.key"),
	}
	for _, setting := range []string{
		"spark.executor.cores=1", "spark.executor.memory=512m",
		// A killed executor leaves the native libraries that it has unpacked.
		"spark.executor.extraJavaOptions=" + jvmOptions + " -Djava.io.tmpdir=" + c.home,
		"spark.ui.enabled=false", "spark.driver.host=127.0.0.1", "spark.locality.wait=0", "spark.sql.shuffle.partitions=2",
		"spark.sql.warehouse.dir=" + filepath.Join(out, "warehouse"), "spark.hadoop.fs.defaultFS=" + remote,
		"spark.sql.catalog.east=io.github.pegasuskv.spark.PegasusCatalog",
		"spark.sql.catalog.east.path=" + want.Backups[0].Root,
	} {
		args = append(args, "--conf", setting)
	}
	args = append(args, absolute(t, "cluster/target/cluster-job.jar"), filepath.Join(dir, "expected.json"), out)
	job := c.start("driver", "org.apache.spark.deploy.SparkSubmit", args...)
	for _, phase := range []string{"read", "write"} {
		pid, err := strconv.Atoi(job.await(filepath.Join(out, phase+".pid"), `^(\d+)\n`))
		must(t, err)
		must(t, syscall.Kill(pid, syscall.SIGKILL))
	}
	job.wait()

	compareLines(t, testenv.ReadFile(t, filepath.Join(out, "rows")), stored)
	checkSet(t, remote+"/sets/cluster", stored)
	log := testenv.ReadFile(t, job.log)
	if strings.Contains(log, "Failed to load session extension") {
		t.Error("Spark could not load the connector's session extension")
	}
	if n := strings.Count(log, keyWarning); n != 1 {
		t.Errorf("the driver warned %d times that the key is unprotected, want once", n)
	}
	t.Logf("report: %s in %.0f s", job.await(job.log, `report: (.*)`), time.Since(start).Seconds())
}

// compareLines compares lines of hash key, sort key and value in hex with the live rows.
func compareLines(t *testing.T, text string, stored table) {
	t.Helper()
	var want []string
	for key, v := range stored {
		if hashKey, sortKey, _ := keys.Split([]byte(key)); v.Live(keys.ExpiryNow(time.Now())) {
			want = append(want, hex.EncodeToString(hashKey)+" "+hex.EncodeToString(sortKey)+" "+hex.EncodeToString(v.Data))
		}
	}
	got := strings.Split(strings.ToLower(strings.TrimSuffix(text, "\n")), "\n")
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("the job read %d rows, the backup has %d, or they differ", len(got), len(want))
	}
}

// installSpark builds the connector and the job, and links Spark's jars into a SPARK_HOME.
func installSpark(t *testing.T) *standalone {
	c := &standalone{t: t, home: t.TempDir(), scala: "2.12", java: javaFor(t, cmp.Or(*version, "3.5"))}
	classpath := filepath.Join(c.home, "classpath")
	// Other tests build in the same folder.
	args := []string{"pom.xml", "mvn", "-q", "-B", "-ntp", "-Pcluster", "-pl", "connector,cluster", "package", "-Dmdep.outputFile=" + classpath}
	if *version != "" {
		c.scala = cmp.Or(*scala, "2.13")
		args = append(args, "-Dcluster.spark.version="+*version, "-Dcluster.scala.version="+c.scala)
	}
	ctx, cancel := context.WithTimeout(t.Context(), clusterLimit)
	defer cancel()
	if out, err := exec.CommandContext(ctx, "flock", args...).CombinedOutput(); err != nil {
		t.Fatalf("flock %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	must(t, os.Mkdir(filepath.Join(c.home, "jars"), 0o700))
	for i, jar := range filepath.SplitList(strings.TrimSpace(testenv.ReadFile(t, classpath))) {
		must(t, os.Symlink(jar, filepath.Join(c.home, "jars", fmt.Sprint(i, "-", filepath.Base(jar)))))
	}
	must(t, os.WriteFile(filepath.Join(c.home, "RELEASE"), nil, 0o600))
	return c
}

func (c *standalone) startDaemons() {
	ports := []string{"--host", "127.0.0.1", "--webui-port", "0"}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(c.t, err)
	address := listener.Addr().(*net.TCPAddr)
	must(c.t, listener.Close())
	c.master = "spark://" + address.String()
	master := c.start("master", "org.apache.spark.deploy.master.Master", append(ports, "--port", fmt.Sprint(address.Port))...)
	master.await(master.log, `(New state: ALIVE)`)
	c.start("worker", "org.apache.spark.deploy.worker.Worker",
		append(ports, "--cores", "2", "--memory", "2g", "--work-dir", filepath.Join(c.home, "work"), c.master)...)
}

// jvm is a running Spark process.
type jvm struct {
	t     *testing.T
	name  string
	log   string
	ended chan struct{}
	err   error // valid after ended
}

// start runs a class of Spark until the test ends. Its process group includes a worker's executors.
func (c *standalone) start(name, class string, args ...string) *jvm {
	j := &jvm{t: c.t, name: name, log: filepath.Join(c.home, name+".log"), ended: make(chan struct{})}
	log, err := os.Create(j.log)
	must(c.t, err)
	defer log.Close()
	options := append(strings.Fields(jvmOptions), "-Xmx1g", "-Djava.io.tmpdir="+c.home,
		"-Dspark.master.rest.enabled=false", "-cp", filepath.Join(c.home, "jars", "*"))
	for _, pkg := range []string{"java.lang", "java.lang.invoke", "java.net", "java.nio", "java.util", "sun.nio.ch", "sun.util.calendar"} {
		options = append(options, "--add-opens=java.base/"+pkg+"=ALL-UNNAMED")
	}
	cmd := exec.Command(c.java, slices.Concat(options, []string{class}, args)...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.home, log, log
	// Without JAVA_HOME, executors get the worker's Java.
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "JAVA_HOME=") })
	cmd.Env = append(env, "SPARK_HOME="+c.home, "SPARK_SCALA_VERSION="+c.scala, "SPARK_LOCAL_IP=127.0.0.1",
		"SPARK_LOCAL_HOSTNAME=127.0.0.1", "SPARK_LOCAL_DIRS="+filepath.Join(c.home, "local"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must(c.t, cmd.Start())
	go func() {
		j.err = cmd.Wait()
		close(j.ended)
	}()
	c.t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // fails if all have ended
		<-j.ended
		if text := testenv.ReadFile(c.t, j.log); c.t.Failed() {
			c.t.Logf("end of the log of the %s:\n%s", name, text[max(0, len(text)-6000):])
		}
	})
	return j
}

// await waits until a file matches the pattern, and returns the first group.
func (j *jvm) await(path, pattern string) string {
	j.t.Helper()
	re, limit := regexp.MustCompile(pattern), time.After(clusterLimit)
	for ended := false; ; {
		text, _ := os.ReadFile(path) // it may not exist yet
		if match := re.FindSubmatch(text); match != nil {
			return string(match[1])
		}
		if ended {
			j.t.Fatalf("the %s ended (%v) before %s matched %q", j.name, j.err, path, pattern)
		}
		select {
		case <-j.ended:
			ended = true
		case <-limit:
			j.t.Fatalf("%s does not match %q after %v", path, pattern, clusterLimit)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// wait waits for a successful exit.
func (j *jvm) wait() {
	j.t.Helper()
	select {
	case <-j.ended:
		must(j.t, j.err)
	case <-time.After(clusterLimit):
		j.t.Fatalf("the %s still runs after %v", j.name, clusterLimit)
	}
}

func absolute(t *testing.T, path string) string {
	t.Helper()
	abs, err := filepath.Abs(path)
	must(t, err)
	return abs
}
