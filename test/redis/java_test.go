//go:build release

package redis

import (
	"context"
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/jars"
)

//suite:norace
func TestRedisson(t *testing.T) {
	t.Parallel()
	program, err := jars.Redisson.Compile(t.Context(), t.TempDir(), "testdata/java/RedissonChecks.java")
	testenv.Must(t, err)
	s := startSite(t, false)
	args := append(program[1:], startGateway(t, s, "maps", "--hashes"), startGateway(t, s, "maps", "--hashes"))
	got := output(t, exec.CommandContext(t.Context(), program[0], args...))
	for _, check := range []string{
		"entries", "map", "lock", "read lock", "write lock", "fair lock", "spin lock", "fenced lock", "group lock", "bucket",
	} {
		if !slices.Contains(strings.Split(got, "\n"), check+": ok") {
			t.Errorf("the check %q has failed:\n%s", check, got)
		}
	}
}

//suite:norace
func TestSpringSession(t *testing.T) {
	t.Parallel()
	gateway := startGateway(t, startSite(t, false), "sessions", "--hashes", "--atomic-per-key")
	site, redis := startSpring(t, gateway), goRedis(t, goredis.Options{Addr: gateway})
	wantOnly := func(b *browser) {
		t.Helper()
		keys, err := redis.Keys(t.Context(), "*").Result()
		testenv.Must(t, err)
		if !slices.Equal(keys, []string{b.sessionKey()}) {
			t.Fatalf("the keys are %q, want only %q", keys, b.sessionKey())
		}
		if left := redis.TTL(t.Context(), keys[0]).Val(); left < 20*time.Minute || left > 31*time.Minute {
			t.Errorf("the session has %v left, want the default of 30 minutes", left)
		}
	}

	user := newBrowser(t, site)
	form := user.get("/private", "/login")
	wantOnly(user)
	beforeLogin := user.clone()
	// The session has the page that was asked for, so arriving there shows that the new id has the old one's content.
	page := user.submit(form, "/login", url.Values{"username": {"alice"}, "password": {"secret"}}, "/private")
	if page != "hello alice" || user.sessionKey() == beforeLogin.sessionKey() {
		t.Fatalf("after the login the page is %q, and %q has become %q", page, beforeLogin.sessionKey(), user.sessionKey())
	}
	wantOnly(user)
	beforeLogin.get("/private", "/login")

	loggedIn := user.clone()
	loggedIn.get("/private", "/private")
	user.submit(user.get("/logout", "/logout"), "/logout", url.Values{}, "/login")
	if n, err := redis.Exists(t.Context(), loggedIn.sessionKey()).Result(); n != 0 || err != nil {
		t.Errorf("after the logout, EXISTS of the session gives %d, %v", n, err)
	}
	loggedIn.get("/private", "/login")
}

// startSpring returns the URL of an application that keeps its sessions at a gateway.
func startSpring(t *testing.T, gateway string) *url.URL {
	dir := t.TempDir()
	program, err := jars.Spring.Compile(t.Context(), dir, "testdata/java/SessionApplication.java")
	testenv.Must(t, err)
	site := &url.URL{Scheme: "http", Host: testenv.FreeAddr(t)}
	cmd := exec.Command(program[0], append(program[1:], "--server.address="+site.Hostname(), "--server.port="+site.Port(),
		"--spring.data.redis.url=redis://"+gateway, "--spring.security.user.name=alice", "--spring.security.user.password=secret")...)
	cmd.Env = append(cmd.Environ(), "JDK_JAVA_OPTIONS=-Djava.io.tmpdir="+dir) // Tomcat leaves folders there
	var application harness.Process
	log := filepath.Join(dir, "spring.log")
	testenv.Must(t, application.Exec("the Spring application", log, cmd))
	t.Cleanup(func() {
		application.Kill()
		if t.Failed() {
			t.Log(harness.Tail(log, 16<<10))
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 2*testenv.Patience)
	defer cancel()
	testenv.Must(t, application.Await(ctx, 100*time.Millisecond, func() error {
		conn, err := net.Dial("tcp", site.Host)
		if err != nil {
			return err
		}
		return conn.Close()
	}))
	return site
}

// browser keeps cookies, and follows redirects.
type browser struct {
	t    *testing.T
	site *url.URL
	jar  http.CookieJar
}

func newBrowser(t *testing.T, site *url.URL) *browser {
	jar, err := cookiejar.New(nil)
	testenv.Must(t, err)
	return &browser{t, site, jar}
}

// clone returns a browser with the present cookies.
func (b *browser) clone() *browser {
	other := newBrowser(b.t, b.site)
	other.jar.SetCookies(b.site, b.jar.Cookies(b.site))
	return other
}

// sessionKey returns the Redis key of the session in the cookie.
func (b *browser) sessionKey() string {
	b.t.Helper()
	cookies := b.jar.Cookies(b.site)
	if len(cookies) != 1 {
		b.t.Fatalf("the cookies are %v, want one", cookies)
	}
	id, err := base64.StdEncoding.DecodeString(cookies[0].Value)
	testenv.Must(b.t, err)
	return "spring:session:sessions:" + string(id)
}

// get asks for a path, and returns the page at wantPath, where the redirects must end.
func (b *browser) get(path, wantPath string) string {
	b.t.Helper()
	return b.request(http.MethodGet, path, nil, wantPath)
}

var csrfToken = regexp.MustCompile(`name="_csrf"[^>]* value="([^"]+)"`)

// submit is get for sending the form of a page.
func (b *browser) submit(page, path string, values url.Values, wantPath string) string {
	b.t.Helper()
	token := csrfToken.FindStringSubmatch(page)
	if token == nil {
		b.t.Fatalf("the page has no CSRF token:\n%s", page)
	}
	values.Set("_csrf", token[1])
	return b.request(http.MethodPost, path, values, wantPath)
}

func (b *browser) request(method, path string, form url.Values, wantPath string) string {
	b.t.Helper()
	request, err := http.NewRequestWithContext(b.t.Context(), method, b.site.JoinPath(path).String(), strings.NewReader(form.Encode()))
	testenv.Must(b.t, err)
	request.Header.Set("Accept", "text/html")
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	client := http.Client{Jar: b.jar, Timeout: testenv.Patience, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Do(request)
	testenv.Must(b.t, err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	testenv.Must(b.t, err)
	if response.StatusCode != http.StatusOK || response.Request.URL.Path != wantPath {
		b.t.Fatalf("%s %s ends at %s with %s, want %s:\n%s", method, path, response.Request.URL, response.Status, wantPath, page)
	}
	return string(page)
}
