//go:build release

package site_test

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

var shots = flag.String("screenshots", "", "directory for screenshots of some pages")

func testInBrowser(t *testing.T, dir string) {
	browser := startBrowser(t)
	server := httptest.NewServer(http.FileServer(http.Dir(dir)))
	defer server.Close()
	for name, site := range map[string]string{"file": "file://" + dir + "/", "http": server.URL + "/"} {
		t.Run(name, func(t *testing.T) {
			p := openTab(t, browser, site)
			p.open("index.html")
			p.shoot("home")
			p.checkNavigation()

			p.do(chromedp.Click(chromedp.CSS(".md-search__input")))
			p.until(`document.querySelector('.md-search-result__meta').innerText.includes('Type to start')`)
			p.do(chromedp.KeyEvent("rotate credentials"))
			p.until(`document.querySelector('.md-search-result__link')?.href.includes('/security.html')`)
			p.shoot("search")
			// Each key replaces the results, so one script both recognizes the link and follows it.
			p.until(`((link) => link?.hash === '#rotate-credentials' && (link.click(), true))(
				document.querySelector(".md-search-result__item:first-child .md-search-result__link[href*='#']"))`)
			p.until(`location.hash === '#rotate-credentials' && document.querySelector('article h1')?.innerText.startsWith('Security')`)

			for _, page := range []string{ // an anchor only places the screenshot
				"guides/deploy", "guides/site-failover#5-practise-a-switchover", "reference/config#raft", "reference/findings#the-flow-of-rows", "benchmarks", "examples/index",
			} {
				name, anchor, _ := strings.Cut(page, "#")
				p.open(name + ".html#" + anchor)
				p.shoot(filepath.Base(name))
			}
			p.do(chromedp.Click(chromedp.CSS(`article a[href$="service.go.html"]`)))
			p.until(`document.querySelector('article pre')?.innerText.includes('package main')`)
			p.shoot("source")
			if left := p.strayRequests(); len(left) > 0 {
				t.Errorf("requests have left the site, or have failed: %q", left)
			}
		})
	}
	t.Run("planted", func(t *testing.T) {
		p := openTab(t, browser, "file://"+dir+"/")
		p.open("index.html")
		p.until(fmt.Sprintf(`(new Image().src = %q, true)`, server.URL+"/console.png"))
		testenv.Await(t, "the request is noticed", func() bool { return len(p.strayRequests()) > 0 })
	})
}

func startBrowser(t *testing.T) context.Context {
	path, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatal("this test needs chromium on PATH: sudo apt-get install chromium")
	}
	allocator, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(path), chromedp.DisableGPU, chromedp.WSURLReadTimeout(testenv.Patience),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true),
		chromedp.Flag("no-sandbox", os.Geteuid() == 0), chromedp.Flag("hide-scrollbars", true),
		chromedp.Flag("no-proxy-server", true), chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"),
	)...)
	t.Cleanup(stop)
	ctx, cancel := chromedp.NewContext(allocator)
	t.Cleanup(func() {
		defer cancel()
		testenv.Must(t, chromedp.Cancel(ctx)) // a browser that is killed leaves its temporary files behind
	})
	testenv.Must(t, chromedp.Do(ctx))
	return ctx
}

// tab shows the site at one base URL.
type tab struct {
	t    *testing.T
	ctx  context.Context
	site string

	mu    sync.Mutex // guards stray
	stray []string
}

func openTab(t *testing.T, browser context.Context, site string) *tab {
	ctx, cancel := chromedp.NewContext(browser)
	p := &tab{t: t, ctx: ctx, site: site}
	t.Cleanup(cancel)
	testenv.Must(t, chromedp.Do(ctx, chromedp.EmulateViewport(1440, 900)))
	testenv.Must(t, chromedp.Listen(ctx, func(event any) {
		p.mu.Lock()
		defer p.mu.Unlock()
		switch e := event.(type) {
		case *network.EventRequestWillBeSent:
			if url := e.Request.URL; !strings.HasPrefix(url, site) && !strings.HasPrefix(url, "data:") {
				p.stray = append(p.stray, url)
			}
		case *network.EventResponseReceived:
			if e.Response.Status >= http.StatusBadRequest {
				p.stray = append(p.stray, e.Response.URL)
			}
		}
	}))
	return p
}

func (p *tab) strayRequests() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.stray)
}

func (p *tab) do(step chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, testenv.Patience)
	defer cancel()
	testenv.Must(p.t, chromedp.Do(ctx, step))
}

func (p *tab) open(page string) {
	p.t.Helper()
	p.do(chromedp.Navigate(p.site + page))
}

// until waits for a condition in JavaScript, also across a change of the page.
func (p *tab) until(condition string) {
	p.t.Helper()
	testenv.Await(p.t, condition, func() bool {
		holds, err := chromedp.Run(p.ctx, chromedp.Evaluate[bool]("Boolean("+condition+")"))
		return err == nil && holds
	})
}

func (p *tab) texts(selector string) []string {
	p.t.Helper()
	texts, err := chromedp.Run(p.ctx, chromedp.Evaluate[[]string](
		fmt.Sprintf(`[...document.querySelectorAll(%q)].map((e) => e.textContent.trim())`, selector)))
	testenv.Must(p.t, err)
	return texts
}

// checkNavigation compares the navigation with the home page, which must be open.
func (p *tab) checkNavigation() {
	const sections = ".md-nav--primary > ul > li"
	path, first := p.texts("article ol a"), p.texts(sections+":nth-child(2) li > a")
	if len(path) != 8 || len(first) < 8 || !slices.Equal(first[:8], path) {
		p.t.Errorf("the navigation begins with %q, want the eight pages %q", first, path)
	}
	if last := p.texts(sections + ":last-child > label"); !slices.Equal(last, []string{"For contributors"}) {
		p.t.Errorf("the last section of the navigation is %q", last)
	}
}

// shoot saves a screenshot, if -screenshots asks for them.
func (p *tab) shoot(name string) {
	if *shots == "" || !strings.HasPrefix(p.site, "file:") {
		return
	}
	p.until(`document.readyState === 'complete' && document.getAnimations().length === 0`)
	image, err := chromedp.Run(p.ctx, chromedp.CaptureScreenshot())
	testenv.Must(p.t, err)
	testenv.Must(p.t, os.WriteFile(filepath.Join(*shots, name+".png"), image, 0o644))
}
