package console_test

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkverdict"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

func TestHealthy(t *testing.T) {
	api := serve(t, healthySample())
	p := open(t, api.url)
	p.see(".answer.good", "If paris were lost now", "up to the last 3s of writes")
	p.see(`[data-table="users"]`, "Protected", "1.2 s", "to rome", "2026-12-01 10:14:56", "2 days ago")
	p.shoot("")

	p.visit("links")
	p.see(".sites", "paris", "rome", "2 streams · lag 0.9 s")
	p.click(`[data-link="orders"] a`)
	p.see(".lag", "0.9 s")
	api.change(func() {
		api.sample.protection.At = sampleTime.Add(10 * time.Second)
		api.sample.protection.Flows[0].In.LagMS = 2500
		api.sample.protection.Flows[0].In.LastError = &admin.LinkReport{LastError: "the target is busy"}
	})
	p.see(".lag", "2.5 s")
	if shown := p.text(".diagnosis"); strings.Contains(shown, "busy") {
		t.Errorf("a link that keeps up shows an old error: %s", shown)
	}
	p.want(`.chart .line[d="M0.00 77.50L100.00 37.50h0"]`, 1) // 0.9 s and 2.5 s on an axis of 10 s by 4 s

	p.visit("nodes")
	p.see("main", "3 of 3 data nodes alive", "rack=r2", "Leader")
	p.want(".cells .healthy", 128)

	p.visit("jobs")
	p.see("main", "Storing: 25%, 12 GiB of 48 GiB", "Restore test", "took 1 h")
	p.want(`[role="progressbar"][aria-valuenow="25"]`, 1)

	p.visit("traffic")
	p.see("main", "12,346", "42", "3 MiB", "2.6 ms", "orders/0", "10.0.0.7", "carts", "Others")
	p.see(`[aria-label^="Requests"]`, "20,000", "10,000", "09:15:00", "10:15:00")
	p.want(`[aria-label^="Requests"] .line[d^="M50.00 38.06L"]`, 1) // nothing is drawn before the nodes started
	p.want(`[aria-label^="Latency"] .line`, 2)                      // nor a latency without requests
	p.want(".notice", 0)

	p.visit("events")
	p.see(".event:first-child", "2026-12-01 10:14:00", "Node 3 is up", "The cluster")
	p.see(".event:last-child", "Table orders was created", "ops at 10.0.0.9")
}

func TestOutagesComeFirst(t *testing.T) {
	api := serve(t, degradedSample())
	p := open(t, api.url)
	p.see(".page > .outage.bad:first-child", "Table orders is unavailable in 2 of 64 partitions, since 2026-12-01 10:13:00",
		"Node 3 is dead", "Fix: start node 3 again", "pegasus partition ls --down --meta 127.0.0.1:")
	api.change(func() { api.sample.health.Outages = slices.Repeat(api.sample.health.Outages, 7) })
	p.see(".outage", "2 more outages")
	api.change(func() {
		api.sample.health = health.With(admin.Health{Outages: []admin.Outage{}}, deadNode)
		api.sample.nodeLosses = []admin.StopVerdict{{Nodes: []uint32{2}, Problems: []string{"the control plane would keep 1 of 3 voters"}}}
	})
	p.see(".page > .outage.warn:first-child", "All rows are served, but the cluster is degraded", "Node 3 is dead", "Fix: start node 3 again")
	p.see(".outage .consequence", "Without node 2")
	p.see(`[data-topic="node loss"]`, "see node 3 above")
	p.want(`[data-topic="node loss"] li`, 0)
	p.shoot("degraded")
}

func TestHundredLinkedTables(t *testing.T) {
	s := healthySample()
	s.protection.Flows = nil
	for i := range 100 {
		table := fmt.Sprint("table", i)
		s.addFlow(table, "paris", "rome")
		if f := &s.protection.Flows[2*i]; i >= 90 {
			f.Code, f.Stage, f.What, f.Fix = admin.LinkPaused, "log read", "the link is paused: broker maintenance", "pegasus link resume "+table
		}
		s.addFlow(table, "rome", "paris")
	}
	p := open(t, serve(t, s).url+"#/links")
	p.see(".notice", "Tables table90, table91, table92, table93, table94 and 5 more", "broker maintenance")
	p.want(".notice", 1)
	p.want("[data-link]", 100)
	p.see("[data-link]:first-child", "table90", "Blocked at: log read", "paris → rome")
	if height := eval[int](p, `document.documentElement.scrollHeight`); height > 100*45 {
		t.Errorf("the page is %d pixels high", height)
	}
	p.shoot("")
	p.fill(`[type="search"]`, "table42")
	p.see("main", "1 of 100 links")
	p.click("[data-link] a")
	p.see(".flow", "Every stage keeps up")
	p.want(".flow", 2)
}

func TestWarningsWritersAndFailovers(t *testing.T) {
	s := healthySample()
	const witness = "rome cannot take over: a failover needs the witness, and it cannot be asked"
	for i := range 7 {
		s.health = health.With(s.health, admin.Finding{Severity: admin.SeverityWarning, What: fmt.Sprintf("link l%d: %s", i, witness)})
	}
	s.protection.Flows[2].Also = []admin.Finding{{Code: linkverdict.NotAutomatic, Severity: linkverdict.Warning.String(), What: witness}}
	for i := range 2 {
		d := &s.protection.Flows[i].Diagnosis
		d.Writers, d.Code, d.Stage, d.Since = []string{"rome"}, linkverdict.FailedOver, "apply", ago(time.Hour)
		d.What, d.Fix = "cluster rome has taken over", "pegasus site failback --link orders"
	}
	p := open(t, serve(t, s).url)
	p.see(".warnings", "7 warnings", "Link l0: "+witness, "Link l6")
	p.see(".failover", "Failover of table orders, at 2026-12-01 09:15:00", "Cluster rome has taken over", "pegasus site failback --link orders")
	p.want(".failover", 1)
	p.see(`[data-table="orders"]`, "writer: rome")
	p.see(`[data-table="users"]`, "writer: paris")
	p.shoot("")

	p.visit("links")
	p.see("main", "Failover of table orders", "Needs attention", "needs the witness", "Writer")
	p.want("main .badge.good", 0)
}

func TestPickingATimeGivesTheCommand(t *testing.T) {
	s := healthySample()
	p := open(t, serve(t, s).url+"#/backups/invoices")
	lane := s.timeline.Lanes[0]
	p.see(".restore code", lane.Command+" --exact 2026-12-01T10:14:56.999Z")
	p.want(".track .range", 2)
	p.want(".track .gap", 1)
	p.see(".gap-note", "Gap from 2026-11-28 22:15:00", lane.Gaps[0].Why)
	p.shoot("range")

	p.clickAt(".track", 0.3)
	p.see(".restore code", "--exact 2026-11-27T01:")
	p.click(`.restore .choice [aria-pressed="false"]`)
	p.see(".restore code", "--at 2026-11-27T01:")
	p.click(".track .gap")
	p.see(".restore", "No log leads to this time", "--backup "+lane.Backups[3].ID)
	p.shoot("gap")
	p.click(".track .mark")
	p.see(".restore", "Creates a new table from the backup of 2026-11-25 10:15:00.", "--backup "+lane.Backups[0].ID)

	for typed, want := range map[string]string{
		"2026-11-01 00:00":       "cannot be restored",
		"2026-02-30 00:00":       "Write the time as",
		"2026-11-30 11:00; ls /": "Write the time as",
	} {
		p.fill("#time", typed)
		p.see(".restore", want)
		p.want(".restore code", 0)
	}
}

func TestDegraded(t *testing.T) {
	s := degradedSample()
	p := open(t, serve(t, s).url)
	p.see(".answer.bad", "You would lose table sessions entirely")
	p.see(`[data-table="carts"]`, "At risk", "Last 14 min")
	p.see(`[data-table="stock"]`, "Unknown", "No confirmed copy")
	p.see("main", "Unreadable", "connection refused", "pegasus link resume carts")
	p.shoot("")

	p.visit("links")
	p.see(".site.silent", "oslo", "No report")
	p.see(".arrow.bad", "1 held up · lag 14 min", "lag unknown")
	p.see("main", "Blocked at: log read", "Fix: start cluster oslo")
	p.click(`[data-link="carts"] a`)
	p.see("main", "32 paused")

	p.visit("backups")
	p.see("main", "hdfs://old:8020/b is not shown in full", "Damaged")
	p.see(".restore", "No log leads to this time", "--backup "+s.timeline.Lanes[0].Backups[4].ID)

	p.visit("nodes")
	p.see("main", "2 of 3 data nodes alive", "no heartbeat for 2m10s", "2 unavailable", "4 degraded")
	p.click(".cells .degraded")
	p.see(".selected", "Partition 2 of orders is degraded", "(follower, dead)")

	p.visit("jobs")
	p.see("main", "Failed", "1 of 3 tables cannot be restored")

	p.visit("traffic")
	p.see(".notice", "incomplete", "Node 3 is left out")
	p.visit("events")
	p.see(".notice", "Earlier events may be missing")
}

func TestEmpty(t *testing.T) {
	p := open(t, serve(t, emptySample()).url)
	p.see("main", "No tables yet", "pegasus table create users --meta 127.0.0.1:")
	p.see(`[data-topic="site loss"] .plain`, "None")
	p.want(".answer", 0)
	for page, want := range map[string]string{
		"tables": "No tables yet",
		"links":  "No links", "backups": "No backups", "nodes": "0 of 0", "jobs": "No jobs", "traffic": "Last hour", "events": "No events",
	} {
		p.visit(page)
		p.see("main", want)
	}
}

// No verdict may stay on the screen when the API stops answering, however it does so.
func TestUnreachable(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		answer http.HandlerFunc
		want   string
	}{
		"disconnected": {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, "does not answer"},
		"no leader": {func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"error": "the control plane has no leader"}`, http.StatusServiceUnavailable)
		}, "docs/runbooks/quorum-lost.md"},
	} {
		t.Run(name, func(t *testing.T) {
			api := serve(t, healthySample())
			p := open(t, api.url)
			p.see(".answer.good", "You would lose")
			api.change(func() { api.override = c.answer })
			p.see(`[role="alert"]`, "The current state is unknown", c.want, "the real loss may be larger")
			if shown := p.text(".answer, .verdict"); shown != "" {
				t.Errorf("the outdated verdict is still shown: %s", shown)
			}
			p.shoot("")
			api.change(func() { api.override = nil })
			p.see(".answer.good", "You would lose")
		})
	}
}

func TestHangingAPI(t *testing.T) {
	api := serve(t, healthySample())
	p := open(t, api.url+"#/links")
	p.see("main", "Keeps up")
	eval[bool](p, `AbortSignal.timeout = () => new AbortController().signal; true`) // or a slow browser shows that error instead
	hangs := make(chan struct{})
	hang := sync.OnceFunc(func() { close(hangs) })
	api.change(func() {
		api.override = func(_ http.ResponseWriter, r *http.Request) { hang(); <-r.Context().Done() }
	})
	<-hangs
	eval[bool](p, `{ const now = Date.now; Date.now = () => now() + 10000; true }`) // rather than wait for the age limit
	p.see(`[role="alert"]`, "The current state is unknown", "Waiting for an answer")
}

func TestUnreachableFromTheStart(t *testing.T) {
	api := serve(t, healthySample())
	api.override = http.NotFound
	p := open(t, api.url)
	p.see(`[role="alert"]`, "The current state is unknown", "status 404")
	p.want(".page > *", 0)
}

func TestManyPartitions(t *testing.T) {
	s := healthySample()
	s.partitions = nil
	s.addTable("events", 1024, nil, copyOf("backup", sampleFolder, time.Hour))
	s.partitions[1000].Serving = false
	p := open(t, serve(t, s).url+"#/nodes")
	p.see(".heat", "1,024 partitions", "1 unavailable")
	p.want(".cells i", 1024)
	p.click(".cells .unavailable")
	p.see(".selected", "Partition 1000 of events is unavailable")
	p.shoot("")
	if !eval[bool](
		p,
		`document.documentElement.scrollWidth <= innerWidth && document.documentElement.scrollHeight <= innerHeight`,
	) {
		t.Error("the heat map does not fit on the screen")
	}
}

// A poll must not take the user's selection or the text that they are typing.
func TestPollsKeepTheUsersPlace(t *testing.T) {
	api := serve(t, healthySample())
	p := open(t, api.url+"#/backups/invoices")
	p.see(".restore", "Creates a new table")
	p.fill("#time", "2026-11-30 1")
	api.change(func() { api.sample.schedules[0].Paused = "moving" })
	p.see("main", "moving")
	p.do(chromedp.KeyEvent("2:00"))
	p.see(".restore code", "--exact 2026-11-30T12:00:00.000Z")
}

// TestScreenshot checks that the picture in the README can be made. With -update, it replaces it.
func TestScreenshot(t *testing.T) {
	p := open(t, serve(t, exposedSample()).url)
	p.do(chromedp.EmulateViewport(1280, 1076))
	p.see(".tiles", "3 of 5", "3 of 3")
	image, err := chromedp.Run(p.ctx, chromedp.CaptureScreenshot())
	must(t, err)
	if len(image) > 200<<10 {
		t.Errorf("the picture has %d bytes, which is too many for the repository", len(image))
	}
	if *update {
		must(t, os.WriteFile("../../../docs/console.png", image, 0o644))
	}
}

func TestNarrowScreen(t *testing.T) {
	p := open(t, serve(t, degradedSample()).url)
	p.do(chromedp.EmulateViewport(390, 800))
	p.see("nav", "paris")
	for _, page := range []string{"", "tables", "nodes", "events"} {
		if p.visit(page); eval[bool](p, `document.documentElement.scrollWidth > innerWidth`) {
			t.Errorf("page %q is wider than the screen", page)
		}
	}
}
