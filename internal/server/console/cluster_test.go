package console_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/server/console"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

// cluster is a cluster of real processes.
type cluster struct {
	*harness.Cluster
	t *testing.T
}

func newCluster(t *testing.T, name string, id int) *cluster {
	testenv.Slow(t)
	c := &cluster{rig.New(t, name).Cluster, t}
	c.ID, c.MetaSettings = id, []string{"replicas: 1"}
	return c
}

func (c *cluster) launch(size int) *cluster {
	must(c.t, c.Launch(size))
	c.await("pegasus cluster health")
	return c
}

// shell runs a line in the cluster's directory, as its operator would.
func (c *cluster) shell(line string) (string, error) {
	cmd := exec.CommandContext(c.t.Context(), "sh", "-ec", line)
	cmd.Dir, cmd.Env = c.Dir, append(os.Environ(),
		"PATH="+filepath.Dir(c.Binary)+":"+os.Getenv("PATH"), "PEGASUS_CLIENT_META="+strings.Join(c.Metas(), ","),
		"PEGASUS_CLIENT_TIMEOUT=2m", "PEGASUS_CLIENT_CONTEXTS_FILE="+filepath.Join(c.Dir, "contexts.yaml"))
	out, err := harness.Output(cmd)
	return string(out), err
}

// run fails the test unless a line succeeds and prints all the given texts.
func (c *cluster) run(line string, texts ...string) {
	c.t.Helper()
	out, err := c.shell(line)
	must(c.t, err)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			c.t.Fatalf("%s: the output lacks %q:\n%s", line, text, out)
		}
	}
}

// await repeats a line until it succeeds and prints all the given texts.
func (c *cluster) await(line string, texts ...string) {
	c.t.Helper()
	must(c.t, testenv.Retry(c.t.Context(), patience, func(context.Context) error {
		out, err := c.shell(line)
		for _, text := range texts {
			if err == nil && !strings.Contains(out, text) {
				err = fmt.Errorf("%s: the output lacks %q:\n%s", line, text, out)
			}
		}
		return err
	}))
}

// follower returns a member of the control plane that does not lead it.
func (c *cluster) follower() *harness.Node {
	info, err := c.shell("pegasus cluster info")
	must(c.t, err)
	if strings.Contains(info, c.Nodes[0].Meta+", leader") {
		return c.Nodes[1]
	}
	return c.Nodes[0]
}

func consoleOf(n *harness.Node) string { return "http://" + n.Meta + console.Path }

// The clusters mostly wait, so more of them run at once than t.Parallel would allow.
func TestRealNodes(t *testing.T) {
	t.Parallel()
	var all sync.WaitGroup
	for name, test := range map[string]func(*testing.T){
		"one node": testOneNode, "archive gap": testArchiveGap, "two sites": testTwoSites, "secured": testSecured,
		"dot names": testDotNames, "lost node": testLostNode,
	} {
		all.Go(func() { t.Run(name, test) })
	}
	all.Wait()
}

// A first backup, from the empty cluster to the restored row, in a folder whose name needs quoting.
func testOneNode(t *testing.T) {
	c := newCluster(t, "paris", 1).launch(1)
	folder := filepath.Join(c.Dir, `it's <b class=injected> $(false) & "more"`)
	must(t, os.WriteFile(filepath.Join(c.Dir, "url"), []byte("file://"+folder), 0o600))
	const to = ` "$(cat url)"`
	// The browser resolves this name by itself, and the node does not know it as its own.
	p := open(t, strings.Replace(consoleOf(c.Nodes[0]), "127.0.0.1", "console.localhost", 1))
	p.see("main", "No tables yet")

	c.run("pegasus table create users --partitions 2; pegasus kv set users alice name Alice")
	p.see(`[data-table="users"]`, "Unprotected", "Everything")
	c.run("pegasus archive start users --to" + to + "; pegasus backup create --tables users --wait --to" + to)
	p.see(`[data-table="users"]`, "Local only", "Everything", "local log archive", "Never")
	p.see("main", folder+" would be lost with this site")
	p.want(".injected", 0)
	c.run("pegasus backup rehearse --wait --from"+to+"; pegasus cluster protection || echo status $?",
		"local-only", "everything", "(archive)", "status 10")
	p.see(`[data-table="users"] td:last-child`, "s ago")
	p.shoot("")

	p.visit("backups")
	p.see(".restore code", "--exact")
	c.run(p.text(".restore code")+"\npegasus kv get users_restored alice name", "Alice")
	p.click("button.link")
	p.see(".restore code", "--table users_restored2", "--backup")
	c.run(p.text(".restore code")+"\npegasus kv get users_restored2 alice name", "Alice")
	p.visit("jobs")
	p.see("main", "Restore test", "Done")
	p.visit("traffic")
	p.until(func() error {
		if c.run("pegasus kv get users alice name"); !strings.Contains(p.text("table"), "users/") {
			return errors.New("no partition of users is listed")
		}
		return nil
	})

	c.run("pegasus table env set users 'replica.deny_client_request=reconfig*write'")
	p.visit("events")
	p.see(".event", "replica.deny_client_request", "127.0.0.1", "Writes to table users are refused since")
	p.visit("")
	p.see(".outage", "Table users denies writes, since")
	c.run(strings.Replace(p.text(".outage code"), "console.localhost", "127.0.0.1", 1))
	c.Nodes[0].Kill()
	p.see(`[role="alert"]`, "does not answer")
	must(t, c.Nodes[0].Start())
	p.see(`[data-state="live"] [data-table="users"]`, "Local only")

	c.run("pegasus archive stop users; pegasus table drop users --yes; pegasus table create users --partitions 2")
	p.see(`[data-table="users"]`, "Unprotected", "No backup", "Never")
	p.see("main", "are of an earlier table with this name")
	must(t, os.RemoveAll(folder))
	p.see("main", "Missing")
}

// Browsers drop the names . and .. from the path of a request.
func testDotNames(t *testing.T) {
	c := newCluster(t, "paris", 1).launch(1)
	p := open(t, consoleOf(c.Nodes[0]))
	for _, name := range []string{".", ".."} {
		c.run(fmt.Sprintf(`pegasus table create %s --partitions 2
			pegasus backup create --tables %[1]s --wait --to "file://$PWD/backups"`, name))
		p.visit("tables")
		link := fmt.Sprintf(`[data-table=%q] a`, name)
		p.see(link, name)
		p.click(link)
		p.see(".card h2", "Table "+name)
		p.click(`.aside a[href^="#/backups"]`)
		p.see(".restore code", "--source "+name+" ")

		p.visit("events")
		p.click(".filters .choice button")
		p.pick("Table", name)
		p.see(".event:last-child", "Table "+name+" was created")
	}
}

// The first page follows pegasus status through the loss of a node, whose figures become unknown.
func testLostNode(t *testing.T) {
	c := newCluster(t, "paris", 1).launch(3)
	c.run("pegasus table create users --partitions 2 --replicas 3")
	viewed, lost := c.follower(), c.Nodes[2]
	p := open(t, consoleOf(viewed))
	p.see(`[data-topic="node loss"]`, "OK")
	p.until(func() error { return c.compareStatus(p) })
	p.visit("tables")
	p.see(`[data-table="users"]`, "Healthy")
	p.visit("nodes")
	p.see(`[data-node="3"]`, "% of", "MiB of", "free of")

	lost.Kill()
	p.see(`[data-node="3"]`, "Dead")
	p.seeUnknownUsage(3)
	p.see(`[data-node="1"]`, "% of", "MiB of", "free of")
	p.shoot("dead")
	p.visit("")
	p.see(`[data-topic="node loss"]`, "Problem")
	p.until(func() error { return c.compareStatus(p) })
}

// compareStatus compares the verdicts and summaries of pegasus status with those of the first page.
func (c *cluster) compareStatus(p *tab) error {
	out, err := c.shell("pegasus status -o json || test $? = 10")
	if err != nil {
		return err
	}
	var status struct{ Answers []admin.StatusAnswer }
	must(c.t, json.Unmarshal([]byte(out), &status))
	var want []string
	for _, a := range status.Answers {
		if a.Topic != "standby" {
			if a.CausedBy != "" {
				a.Summary += " (see " + a.CausedBy + " above)"
			}
			want = append(want, a.Topic, a.Verdict, a.Summary)
		}
	}
	if got := p.text(".verdict :is(.name, .badge, .summary)"); !strings.EqualFold(got, strings.Join(want, "\n")) {
		return fmt.Errorf("the page says %q, and pegasus status %q", got, want)
	}
	return nil
}

// An archive that was interrupted needs a new backup, and leaves a gap in the timeline.
func testArchiveGap(t *testing.T) {
	c := newCluster(t, "paris", 1).launch(1)
	const (
		archive = `pegasus archive start users --to "file://$PWD/backups"; `
		backup  = `pegasus backup create --tables users --wait --to "file://$PWD/backups"; `
	)
	c.run("pegasus table create users --partitions 2; " + archive + backup +
		"pegasus kv set users alice name early; pegasus archive stop users")
	p := open(t, consoleOf(c.Nodes[0]))
	p.see(`[data-table="users"]`, "log archive")
	p.until(func() error { // nodes hear of the stop with a heartbeat, and archive until then
		c.run("pegasus kv set users alice name unarchived")
		if !regexp.MustCompile(`archive, ([3-9]\.\d|\d\d) s ago`).MatchString(p.text("[data-table]")) {
			return errors.New("the archive is still growing")
		}
		return nil
	})
	c.run(archive)
	p.see(".problems", "has a gap after")
	c.run(p.text(".problems li:first-child code") + " --wait")

	p.visit("backups")
	p.until(func() error {
		if p.count(".track .range") != 2 || p.count(".track .gap") != 1 {
			return errors.New("the timeline lacks two ranges around a gap")
		}
		return nil
	})
	p.shoot("gap")
	p.visit("")
	p.until(func() error { // the overview has its own reading of the folder
		if problems := p.text(".problems"); strings.Contains(problems, "has a gap") {
			return errors.New("after a new backup: " + problems)
		}
		return nil
	})

	c.run(`find backups/archive -name '*.log' | xargs truncate -s 10`) // after the leader has read them
	p.see(".problems", "has a gap after", "it has 10 bytes")
	p.visit("backups")
	p.see(".gap-note", "it has 10 bytes")
	p.want(".track .range", 0)
	p.shoot("damaged")
}

// A standby link, seen through a member that does not lead.
func testTwoSites(t *testing.T) {
	kafka, err := embedded.Start(embedded.Options{})
	must(t, err)
	t.Cleanup(func() { _ = kafka.Close() })
	paris, rome := newCluster(t, "paris", 1), newCluster(t, "rome", 2)
	must(t, errors.Join(paris.Launch(3), rome.Launch(1)))
	for _, c := range []*cluster{paris, rome} {
		c.await("pegasus cluster health")
		c.run("pegasus table create orders --partitions 2")
	}
	links := linksfile.New(kafka.Addresses[0], paris.Entry(), rome.Entry()).Link(linksfile.Link{Table: "orders", Direction: "standby"})
	must(t, links.Write(filepath.Join(paris.Dir, "links.yaml")))
	paris.run("pegasus link apply -f links.yaml --all")

	p := open(t, consoleOf(paris.follower()))
	p.see(`[data-table="orders"]`, "Protected", "to rome", "writer: paris")
	for _, page := range []string{"backups", "nodes", "jobs", "links"} {
		p.visit(page)
	}
	p.see(".arrow.out.good", "1 stream · lag")
	rome.await("pegasus cluster protection", "nothing", "copy of paris")

	p.visit("")
	paris.run("pegasus link pause orders --why maintenance")
	p.see(`[data-table="orders"]`, "At risk", "Last ")
	p.see(".problems", "maintenance", "pegasus link resume orders --meta "+paris.Nodes[0].Meta)
	p.see(".warnings", "the link is paused", "pegasus link resume orders --meta "+paris.Nodes[0].Meta)
	paris.run(p.text(".problems code"))
	p.see(`[data-table="orders"]`, "Protected")

	rome.Kill()
	p.see(`[data-table="orders"]`, "Unknown", "No confirmed copy")
	p.shoot("lost")
	p.visit("links")
	p.see(".site.silent", "rome")
}

func testSecured(t *testing.T) {
	c := newCluster(t, "paris", 1)
	for range 3 {
		_, err := c.Add()
		must(t, err)
	}
	c.Members = c.Nodes
	for _, n := range c.Nodes {
		must(t, c.Configure(n))
	}
	c.run(`pegasus security init secure --config node1.yaml,node2.yaml,node3.yaml --storage "file://$PWD/backups"
		pegasus context set paris --meta $PEGASUS_CLIENT_META --ca secure/admin/ca.crt \
			--cert secure/admin/admin.crt --key secure/admin/admin.key --use`)
	for _, n := range c.Nodes {
		n.Config = filepath.Join(c.Dir, "secure", fmt.Sprint("node", n.ID), "node.yaml")
		must(t, n.Start())
	}
	c.await("pegasus cluster health")
	c.run(`pegasus table create orders --partitions 2
		pegasus backup create --tables orders --to "file://$PWD/backups" --wait
		pegasus security grant ops --role monitor; pegasus security token create ops ops.token
		pegasus security grant shop --role read --table orders; pegasus security token create shop shop.token`)
	token := func(name string) string {
		text := testenv.ReadFile(t, filepath.Join(c.Dir, name+".token"))
		return strings.TrimSpace(text)
	}

	p := open(t, consoleOf(c.follower()))
	p.see("main", "This cluster requires TLS")
	p.want("input", 0)
	p.click(".signin a")
	p.see("main", "Paste a token")
	p.shoot("")
	for _, try := range [][2]string{{"wrong", "token"}, {token("shop"), "shop lacks the role monitor"}} {
		p.fill("#token", try[0]+"\r")
		p.see(".refusal", try[1])
		p.want("[data-table]", 0)
	}
	p.fill("#token", token("ops")+"\r")
	p.see(`[data-table="orders"]`, "Local only")
	for _, page := range []string{"tables", "traffic", "events", "links", "backups", "nodes", "jobs"} {
		p.visit(page)
	}
	kept := eval[string](p, `JSON.stringify([location.href, document.cookie, localStorage, sessionStorage,
		document.documentElement.outerHTML, performance.getEntries().map((e) => e.name)])`)
	if strings.Contains(kept, token("ops")) {
		t.Errorf("the token is exposed: %s", kept)
	}
	c.run("pegasus security revoke ops --all")
	p.see("main", "Paste a token")
	p.want(".job", 0)
}
