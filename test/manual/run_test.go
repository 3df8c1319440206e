//go:build release

package manual_test

import (
	"archive/zip"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
	"github.com/pegasuskv/pegasus/test/internal/script"
)

var prebuilt = flag.String("pegasus", "", "absolute path of the binary to test (default: build one)")

type action = func(*sandbox)

// preconditions are what each page expects its reader to have.
var preconditions = map[string][]action{
	"docs/getting-started.md":           nil,
	"docs/security.md":                  {initOnFreePorts},
	"docs/guides/three-sites.md":        {threeSites},
	"docs/guides/tables.md":             {paris},
	"docs/guides/change-feeds.md":       {paris, users},
	"docs/guides/bulkload.md":           {paris, users},
	"docs/guides/migrate.md":            {paris, apacheFolders, oldRedis, gatewayOnFreePorts},
	"docs/guides/spark.md":              {paris, users},
	"docs/guides/balancing.md":          {paris, users},
	"docs/guides/split.md":              {paris},
	"docs/guides/space.md":              {paris, users},
	"docs/guides/console.md":            {paris, users},
	"docs/guides/redis.md":              {paris, gatewayOnFreePorts},
	"docs/guides/hashes.md":             {paris, gatewayOnFreePorts},
	"docs/guides/http.md":               {paris, gatewayOnFreePorts},
	"docs/guides/geo.md":                {paris, gatewayOnFreePorts},
	"docs/reference/links.md":           {paris, rome},
	"docs/reference/backups.md":         {paris, rome, users, archived},
	"docs/runbooks/README.md":           {paris, users},
	"docs/runbooks/site-lost.md":        {paris, rome, users, linked("standby"), paired},
	"docs/runbooks/cluster-lost.md":     {securedAndLost},
	"docs/runbooks/bad-write.md":        {paris, rome, users, linked("both"), archived},
	"docs/runbooks/node-replacement.md": {configure(4), threeNodes, users},
	"docs/runbooks/quorum-lost.md":      {configure(3), threeNodes, users},
	"docs/runbooks/damage.md":           {paris, users, archived},
	"docs/runbooks/upgrade.md":          {configure(3), installRelease, threeNodes, users, awaitOldNodes(3)},
}

// events are what pages ask for with <!-- test: EVENT -->.
var events = map[string]action{
	"time passes": noteTime,
	"alice is overwritten": func(s *sandbox) {
		noteTime(s)
		s.sh("pegasus kv set users alice name Mistake")
	},
	"machine 3 is lost":              onHosts("kill", "10.1.0.3"),
	"the machines in paris are lost": onHosts("kill", "10.1.0.1", "10.1.0.2", "10.1.0.4"),
	"the machines in paris return":   onHosts("start", "10.1.0.1", "10.1.0.2", "10.1.0.4"),
	"the restored tables are dropped": func(s *sandbox) {
		s.sh("pegasus table drop users_back --yes", "pegasus table drop users_then --yes")
	},
	"alice is overwritten and bob deleted": func(s *sandbox) {
		s.sh("pegasus kv set users bob name Bob")
		noteTime(s)
		s.sh("pegasus kv del users bob name", "pegasus kv set users alice name Mistake")
		s.sh("pegasus kv get users bob name --meta 10.2.0.1:34601 # repeat until it exits with 3")
		s.sh("pegasus kv get users alice name --meta 10.2.0.1:34601 # repeat until it prints Mistake")
	},
	"the nodes in paris are killed":       func(s *sandbox) { s.sh("ssh node1 systemctl kill pegasus", "ssh node4 systemctl kill pegasus") },
	"the nodes in paris are started":      func(s *sandbox) { s.sh("ssh node1 systemctl start pegasus", "ssh node4 systemctl start pegasus") },
	"paris is lost":                       func(s *sandbox) { s.sites["paris"].Kill() },
	"paris is back":                       func(s *sandbox) { s.must(s.sites["paris"].Start(s.t.Context())) },
	"a block is damaged on every replica": damageAlice,
	"paris is rebuilt":                    rebuildParis,
	"paris is rebuilt without a pair": func(s *sandbox) {
		s.sh("pegasus site unpair --keep-links --yes", "pegasus link apply -f links.yaml --all", "pegasus site status # repeat until it succeeds")
		rebuildParis(s)
	},
	"the link diverges again": func(s *sandbox) {
		s.sh("pegasus link status --meta $ROME # repeat until it succeeds")
		rebuildParis(s)
		s.sh("pegasus table create users --partitions 4", "pegasus link apply -f links.yaml --all",
			"pegasus link status --meta $ROME # repeat until it prints diverged and exits with 10")
	},
	"meta.members is updated": func(s *sandbox) {
		s.writeConfig(1, 1, 2, 4)
		s.writeConfig(2, 1, 2, 4)
	},
	"the previous release is installed": func(s *sandbox) { awaitOldNodes(0)(s); installRelease(s) },
	"the new release is installed":      func(s *sandbox) { s.sh("SERVER=pegasus") },
	"node 3 is upgraded again":          func(s *sandbox) { s.sh("SERVER=pegasus", "ssh node3 systemctl restart pegasus"); awaitOldNodes(0)(s) },
	"the cluster is secured":            replaceBySecured,
	"the feed gets a new topic":         func(s *sandbox) { s.sh("sed -i s/users-topic/users-topic-2/ old-links.yaml") },
	"revoked access stays revoked": func(s *sandbox) {
		s.sh("pegasus kv get users alice name --context alice # prints Alice", "! pegasus kv get users alice name --context stolen",
			"! pegasus kv get users alice name --context bob")
	},
	"two nodes lose their disks": func(s *sandbox) {
		s.sh("ssh node2 systemctl kill pegasus", "ssh node3 systemctl kill pegasus", "rm -r node2 node3",
			"ssh node2 systemctl start pegasus", "ssh node3 systemctl start pegasus")
	},
}

func paris(s *sandbox) {
	s.startSite("paris", 1)
	s.sh("PEGASUS_CLIENT_META=10.1.0.1:34601")
}

func rome(s *sandbox) { s.startSite("rome", 2) }

func damageAlice(s *sandbox) {
	paris := s.sites["paris"]
	s.sh("pegasus table compact users --wait")
	paris.Kill()
	names, _ := filepath.Glob(filepath.Join(paris.Nodes[0].DataDir, "replicas", "1.*", "db-*", "*.sst"))
	for _, name := range names {
		data, err := os.ReadFile(name)
		s.must(err)
		if at := strings.Index(string(data), "alice"); at >= 0 {
			data[at]++
			s.must(os.WriteFile(name, data, 0o600))
		}
	}
	s.must(paris.Start(s.t.Context()))
}

func rebuildParis(s *sandbox) {
	paris := s.sites["paris"]
	paris.Kill()
	s.must(os.RemoveAll(paris.Nodes[0].DataDir))
	s.must(paris.Start(s.t.Context()))
}

func (s *sandbox) startSite(name string, id int) {
	started, err := harness.OneNode(s.binary, s.dir, name, id)
	s.must(err)
	s.t.Cleanup(started.Kill)
	s.must(started.Start(s.t.Context()))
	s.sites[name], s.replace[fmt.Sprintf("10.%d.0.1:34601", id)] = started, started.Nodes[0].Meta
}

// configure writes the configuration of nodes 1 to n. Node 4 is to replace node 3.
func configure(n int) action {
	return func(s *sandbox) {
		for id := 1; id <= n; id++ {
			s.writeConfig(id, 1, 2, max(id, 3))
		}
	}
}

func threeSites(s *sandbox) {
	for i, keys := range []string{"labels: [site=paris]", "labels: [site=rome]", "labels: [site=oslo]", "labels: [site=paris], roles: [data]"} {
		s.writeConfig(i+1, 1, 2, 3)
		s.sh(fmt.Sprintf("sed -i 's/^node: {/&%s, /' node%d.yaml", keys, i+1), fmt.Sprintf("ssh node%d systemctl start pegasus", i+1))
	}
	s.sh("pegasus node ls | grep -c alive # repeat until it prints 4", "pegasus cluster health --wait 2m")
}

func (s *sandbox) writeConfig(id int, members ...int) {
	text := fmt.Sprintf(`cluster: {name: paris, id: 1}
node: {id: %d, data_dir: node%[1]d}
listen: {meta: "10.1.0.%[1]d:34601", data: "10.1.0.%[1]d:34801", peer: "10.1.0.%[1]d:34701"}
meta:
  members:
`, id)
	for _, member := range members {
		text += fmt.Sprintf("    - {id: %d, client: \"10.1.0.%[1]d:34601\", peer: \"10.1.0.%[1]d:34701\"}\n", member)
	}
	s.write(fmt.Sprintf("node%d.yaml", id), text)
}

// The upgrade runbook starts from the previous release, which it names. A soak run starts from the one
// before, which has a cluster version to finalize.
const documentedVersion = "v0.4.0"

var oldCommit, oldVersion = testenv.Soak(harness.FourthRelease, harness.ThirdRelease), testenv.Soak(documentedVersion, "v0.3.0")

// installRelease makes nodes start with the old release from now on.
func installRelease(s *sandbox) {
	old, err := harness.BuildRelease(s.t.Context(), oldCommit)
	s.must(err)
	s.sh("SERVER='" + old + "'")
}

// awaitOldNodes waits until a number of nodes report the old release.
func awaitOldNodes(n int) action {
	return func(s *sandbox) {
		s.sh(fmt.Sprintf("pegasus cluster upgrade status | awk '/release %s/ {n++} END {if (NR) print n+0}' | grep -x %d # repeat until it succeeds", oldVersion, n))
	}
}

// initOnFreePorts keeps pegasus security init from choosing the default ports.
func initOnFreePorts(s *sandbox) {
	s.writeConfig(1, 1)
	s.sh("echo '  replicas: 1' >>node1.yaml")
	s.replace["security init secure "] = "security init secure --config node1.yaml "
}

// apacheFolders provides a backup of Apache Pegasus, and one of its bulk-load folders.
func apacheFolders(s *sandbox) {
	archive, err := zip.OpenReader("../../internal/apache/testdata/splits.zip")
	s.must(err)
	defer archive.Close()
	table, err := fs.Sub(archive, "plain_1")
	s.must(err)
	s.must(os.CopyFS(filepath.Join(s.dir, "hdfs/namenode/backup/onebox/1700000000000/users_2"), table))
	users(s)
	s.sh("pegasus backup create --tables users --to hdfs://namenode:8020/source --wait", "pegasus table drop users --yes",
		"pegasus backup export hdfs://namenode:8020/source latest --as apache --apache-table-id 2 --to hdfs://namenode:8020/bulk_load_root/onebox")
}

// oldRedis starts the Redis that a page moves from.
func oldRedis(s *sandbox) {
	s.replace["10.0.0.5"] = "127.0.0.1:34613"
	s.sh("redis-server --bind 127.0.0.1 --port 34613 --save '' >old-redis.log 2>&1 &",
		"redis-cli -p 34613 hset session:1 user alice # repeat until it prints 1")
}

// gatewayOnFreePorts moves the Redis gateways to loopback ports of the sandbox.
func gatewayOnFreePorts(s *sandbox) {
	s.replace[":6379"], s.replace["-p 6379"] = ":34610", "-p 34610"
	s.replace[":6381"] = ":34612"
	s.replace["0.0.0.0:6380"], s.replace["gateway.example.com -p 6380"] = "127.0.0.1:34611", "127.0.0.1 -p 34611"
}

// replaceBySecured starts a secured cluster in place of paris.
func replaceBySecured(s *sandbox) {
	s.sites["paris"].Kill()
	delete(s.replace, "10.1.0.1:34601")
	initOnFreePorts(s)
	s.sh("pegasus security init secure --storage file://$PWD", "pegasus server --config secure/node1/node.yaml >node1.log 2>&1 &",
		"PEGASUS_CLIENT_META=10.1.0.1:34601",
		"pegasus context set admin --meta 10.1.0.1:34601 --ca secure/admin/ca.crt --cert secure/admin/admin.crt --key secure/admin/admin.key --use",
		"pegasus cluster health --wait 1m", "pegasus table create cache --partitions 2",
		"cp secure/node1/ca.crt .")
}

// securedAndLost leaves only the folders of a cluster, its key and CAs, and its clients' credentials.
// Alice's row is only in the log, and one of her two certificates is revoked.
func securedAndLost(s *sandbox) {
	const folder, at = "hdfs://namenode:8020/backups/paris", " --meta 10.1.0.1:34601 --ca shop/ca.crt "
	s.writeConfig(1, 1)
	s.write("feeds.yaml", readersFile("feeds:\n  - {name: changes, table: users, from: paris, kafka: at-rome, topic: users-topic}\n", "paris"))
	s.sh("mkdir safe shop", "pegasus backup key safe/backup.key", "echo '  replicas: 1' >>node1.yaml",
		`echo "backup: {key_file: $PWD/safe/backup.key}" >>node1.yaml`, "unset PEGASUS_CLIENT_META",
		"pegasus security init old --config node1.yaml --storage file://$PWD/hdfs", "cp -r old/ca safe", "cp old/admin/ca.crt shop",
		"ln -s old/node1/node.yaml lost.yaml", "ssh lost systemctl start pegasus",
		"pegasus context set paris"+at+"--cert old/admin/admin.crt --key old/admin/admin.key --use",
		"pegasus cluster health --wait 1m", "pegasus table create users --partitions 2", "pegasus link apply -f feeds.yaml",
		"pegasus security grant shop --role read,write --table users", "pegasus security token create shop shop/shop.token",
		"pegasus context set shop"+at+"--token-file shop/shop.token")
	for file, name := range map[string]string{"alice": "alice", "stolen": "alice", "bob": "bob"} {
		s.sh("pegasus security cert "+name+" --dir old --out "+file, "pegasus security grant "+name+" --role read --table users",
			"pegasus context set "+file+at+"--cert "+file+".crt --key "+file+".key")
	}
	s.sh("pegasus security revoke alice --certificate stolen.crt",
		"pegasus backup schedule set nightly --cron '0 0 29 2 *' --cluster --archive --keep 14 --wait --to "+folder,
		"pegasus archive start users --cut-every 200ms --to "+folder,
		"pegasus backup mirror start "+folder+" hdfs://far:8020/backups/paris --keep-for 720h --every 1s",
		"pegasus backup create --cluster --wait --to "+folder, "pegasus kv set users alice name Alice --context shop")
	written := time.Now().UTC().Format("2006-01-02T15:04:05.000000Z,") // the log must have a cut after that
	s.sh("pegasus restore start --table probe --source users --dry-run --key-file safe/backup.key --at latest --from "+folder+
		` | awk '/^point in time/ && $4 > "`+written+`"' | grep . # repeat until it succeeds`,
		"ssh lost systemctl kill pegasus", "rm -r old node1")
}

func threeNodes(s *sandbox) {
	s.sh("for n in 1 2 3; do ssh node$n systemctl start pegasus; done", "pegasus cluster health --wait 1m")
}

func users(s *sandbox) {
	s.sh("pegasus table create users --partitions 4", "pegasus kv set users alice name Alice")
}

func archived(s *sandbox) {
	s.sh("pegasus archive start users --to hdfs://namenode:8020/backups/paris --cut-every 1s",
		"pegasus backup create --cluster --to hdfs://namenode:8020/backups/paris --wait")
}

// noteTime makes the present the point in time that pages restore, and waits until it is archived.
func noteTime(s *sandbox) {
	now := time.Now().UTC().Format(time.RFC3339Nano)
	s.replace["2026-12-01T10:14:59Z"] = now
	s.sh("pegasus restore start --table probe --source users --from hdfs://namenode:8020/backups/paris --dry-run" +
		" --exact " + now + " # repeat until it succeeds")
}

// readersFile returns a links file with the manual's addresses, and a section as the pages show it.
func readersFile(section string, clusters ...string) string {
	f := linksfile.File{Kafka: linksfile.Kafka{Name: "at-rome", Broker: "kafka1.rome:9092"}, Verbatim: section}
	for i, name := range clusters {
		f.Clusters = append(f.Clusters, linksfile.Cluster{Name: name, ID: i + 1, Metas: []string{fmt.Sprintf("10.%d.0.1:34601", i+1)}})
	}
	return f.String()
}

func linked(direction string) action {
	return func(s *sandbox) {
		link := "links:\n  - {name: users, table: users, from: paris, to: rome, kafka: at-rome, direction: " + direction + "}\n"
		s.write("links.yaml", readersFile(link, "paris", "rome"))
		s.sh("pegasus table create users --partitions 8 --meta 10.2.0.1:34601",
			"pegasus link apply -f links.yaml --all",
			"pegasus link status --meta 10.2.0.1:34601 # repeat until it succeeds",
			"pegasus link status # repeat until it succeeds")
	}
}

// paired adopts the links of paris and rome.
func paired(s *sandbox) {
	s.sh("pegasus context set paris --meta 10.1.0.1:34601", "pegasus context set rome --meta 10.2.0.1:34601", "pegasus site pair paris rome --yes")
}

func binaryToTest(t *testing.T) string {
	if *prebuilt != "" {
		return *prebuilt
	}
	binary, err := harness.Build(t.Context(), t.TempDir())
	testenv.Must(t, err)
	return binary
}

func TestCommands(t *testing.T) {
	binary := binaryToTest(t)
	manual := files(t, `^docs/(getting-started|security|guides/.*|runbooks/.*|reference/(links|backups))\.md$`)
	maps.DeleteFunc(manual, func(page, text string) bool {
		return slices.Contains(onMachines, page) || !strings.Contains(text, "```sh\n")
	})
	var pages errgroup.Group
	pages.SetLimit(5) // pages mostly wait, so more of them run at once than t.Parallel would allow
	ran, skipped := 0, 0
	// The runbooks take longest, and sort last.
	for _, page := range slices.Backward(slices.Sorted(maps.Keys(manual))) {
		steps, n, err := script.Parse(strings.ReplaceAll(manual[page], "prints "+documentedVersion, "prints "+oldVersion))
		actions, ok := preconditions[page]
		if err != nil || !ok || len(steps) == 0 {
			t.Errorf("%s: %d steps, listed in preconditions: %t, error: %v", page, len(steps), ok, err)
			continue
		}
		ran, skipped = ran+len(steps), skipped+n
		pages.Go(func() error {
			t.Run(strings.ReplaceAll(strings.TrimPrefix(page, "docs/"), "/", "-"), func(t *testing.T) {
				s := newSandbox(t, binary)
				for _, prepare := range actions {
					prepare(s)
				}
				if err := s.runPage(steps); err != nil {
					t.Errorf("%s: %v", page, err)
				}
			})
			return nil
		})
	}
	t.Run("planted", func(t *testing.T) { testPlantedMistakes(t, binary) })
	_ = pages.Wait() // the subtests report their failures
	t.Logf("report: %d steps in %d pages, %d blocks not run", ran, len(manual), skipped)
	if skipped > 3 {
		t.Errorf("%d blocks are not run, want at most 3", skipped)
	}
}

// testPlantedMistakes shows that a wrong page fails.
func testPlantedMistakes(t *testing.T, binary string) {
	s := newSandbox(t, binary)
	paris(s)
	users(s)
	for block, want := range map[string]string{
		"```sh\npegasus kv fetch users alice name":                 "exit status 2, want 0",
		"```sh\npegasus kv get users alice name --no-such-flag":    "exit status 2, want 0",
		"```sh\npegasus kv get users bob name":                     "exit status 3, want 0",
		"```sh\npegasus kv get users alice name # exits with 3":    "exit status 0, want 3",
		"```sh\npegasus kv get users alice name # prints Ali":      `the output lacks "Ali"`,
		"```sh\npegasus kv get users alice name # prints Al, Bob":  "malformed annotation",
		"```sh\n(\nset -e\npegasus kv get users bob name\ntrue\n)": "exit status 3, want 0",
		"```sh\necho 10.9.0.1":                                     "no stand-in for 10.9.0.1",
		"```\npegasus table ls":                                    "unknown block language",
		"<!-- test: nothing -->\n```sh\ntrue":                      "unknown event",
	} {
		steps, _, err := script.Parse(block + "\n```\n")
		if err == nil {
			err = s.runPage(steps)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", block, err, want)
		}
	}
}
