package redis

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// api is a client of --rows-listen.
type api struct {
	*http.Client
	url, token string
}

// do returns the status and the body. header has names and values in turn.
func (a api) do(ctx context.Context, method, path, body string, header ...string) (status int, text, etag string, _ error) {
	req, err := http.NewRequestWithContext(ctx, method, a.url+path, strings.NewReader(body))
	if err != nil {
		return 0, "", "", err
	}
	req.Header.Set("Content-Type", "application/json")
	if a.token != "" {
		req.Header.Set("Authorization", "Bearer "+a.token)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := cmp.Or(a.Client, http.DefaultClient).Do(req)
	if err != nil {
		return 0, "", "", err
	}
	defer resp.Body.Close()
	read, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(read), resp.Header.Get("ETag"), err
}

func (a api) want(t *testing.T, method, path, body string, status int, part string) {
	t.Helper()
	if got, text, _, err := a.do(t.Context(), method, path, body); got != status || !strings.Contains(text, part) {
		t.Errorf("%s %s: %d %q, %v; want %d and %q", method, path, got, text, err, status, part)
	}
}

func absolute(t *testing.T, path string) string {
	path, err := filepath.Abs(path)
	testenv.Must(t, err)
	return path
}

// examples returns the blocks of a guide in one language.
func examples(t *testing.T, guide, language string) (blocks []string) {
	page := testenv.ReadFile(t, "../../docs/guides/"+guide)
	for _, match := range regexp.MustCompile("(?s)(\n *)```"+language+"(\n.*?)```").FindAllStringSubmatch(page, -1) {
		blocks = append(blocks, strings.ReplaceAll(match[2], match[1], "\n"))
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no example in %s", guide, language)
	}
	return blocks
}

func TestRowsOverHTTP(t *testing.T) {
	t.Parallel()
	addr, password := testenv.FreeAddr(t), filepath.Join(t.TempDir(), "password")
	s := startSite(t, false)
	startGateway(t, s, "users", "--rows-listen", addr)
	rows := api{url: "http://" + addr + "/v1"}
	run := func(program string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "PEGASUS_API="+rows.url, "NO_PROXY=127.0.0.1")
		return output(t, cmd)
	}

	rows.want(t, "POST", "/rows/put", `{"hash_key": "alice", "rows": [{"sort_key": "name", "value": "Alice"},
		{"sort_key": "a", "value": "1"}, {"sort_key": "b", "value": "2"}]}`, http.StatusNoContent, "")
	source := testenv.TempFile(t, "Rename.java", examples(t, "http.md", "java")[0])
	if got := run("java", source) + run(python(t), "-c", examples(t, "http.md", "python")[0]); got != "204\na 1\nb 2\nname Alice Smith\n" {
		t.Errorf("the guide's examples print %q", got)
	}

	description := absolute(t, "../../docs/reference/rows-openapi.yaml")
	run(filepath.Join(filepath.Dir(python(t)), "schemathesis"), "--config-file", absolute(t, "testdata/schemathesis.toml"), "run", description,
		"--url", "http://"+addr, "--no-color", "--suppress-health-check", "too_slow",
		"--max-examples", fmt.Sprint(testenv.Soak(10, 200)), "--request-timeout", fmt.Sprint(testenv.Patience.Seconds()))

	testenv.Must(t, os.WriteFile(password, []byte("sesame\n"), 0o600))
	addr = testenv.FreeAddr(t)
	startGateway(t, s, "guarded", "--rows-listen", addr, "--password-file", password)
	for token, status := range map[string]int{"": http.StatusUnauthorized, "wrong": http.StatusUnauthorized, "sesame": http.StatusNotFound} {
		api{url: "http://" + addr + "/v1", token: token}.want(t, "GET", "/row?hash_key=a", "", status, "code")
	}
}
