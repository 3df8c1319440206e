package cli_test

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/core/transport/tlstest"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/linker"
	"github.com/pegasuskv/pegasus/internal/services/linker/linkplan"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestUnsafeFlagsAreRefused(t *testing.T) {
	for flags, want := range map[string]string{
		"": "--data-dir is required",
		"--data-dir d --listen :34900 --tls-cert c --tls-key k": "lets anyone on the network fence off a site",
		"--data-dir d --listen 34900":                           "want HOST:PORT",
		"--data-dir d --advertise oslo":                         "want the HOST:PORT",
		"--data-dir d --advertise oslo:1":                       "add --listen :1",
		"--data-dir d --advertise oslo:1 --insecure":            "leave out",
		"--data-dir d --token-file t":                           "need TLS",
		"--data-dir d --tls-cert w.crt":                         "give both",
	} {
		if got := clitest.Run(t, clitest.NewFake(), "", "witness --dry-run "+flags); got.Code != app.ExitUsage || !strings.Contains(got.Stderr, want) {
			t.Errorf("%s: %+v", flags, got)
		}
	}
}

func TestClustersNeedATokenOrACertificate(t *testing.T) {
	issue := func(ca *tlstest.Authority) tlstest.Files {
		return ca.Issue(t, t.TempDir(), 1, time.Now().Add(time.Hour))
	}
	clients := tlstest.NewAuthority(t)
	own, trusted, addr := issue(tlstest.NewAuthority(t)), issue(clients), testenv.FreeAddr(t)
	token, wrong := filepath.Join(t.TempDir(), "token"), filepath.Join(t.TempDir(), "token")
	testenv.Must(t, os.WriteFile(token, []byte("a-long-and-random-secret\n"), 0o600))
	testenv.Must(t, os.WriteFile(wrong, []byte("another-long-secret\n"), 0o600))
	args := []string{
		"witness", "--data-dir", t.TempDir(), "--listen", addr, "--tls-cert", own.Cert, "--tls-key", own.Key, "--token-file", token, "--client-ca", trusted.CA,
	}
	serve(t, args...)
	var id string
	testenv.Eventually(t, "the witness tells its ID", func(ctx context.Context) (err error) {
		id, err = linkplan.WitnessID(ctx, &links.Witness{Address: addr, TLS: links.TLS{CAFile: own.CA}})
		return err
	})
	for name, c := range map[string]struct {
		links.Witness
		served bool
	}{
		"token":               {links.Witness{TLS: links.TLS{CAFile: own.CA}, Token: links.Secret{File: token}}, true},
		"certificate":         {links.Witness{TLS: links.TLS{CAFile: own.CA, CertFile: trusted.Cert, KeyFile: trusted.Key}}, true},
		"nothing":             {links.Witness{TLS: links.TLS{CAFile: own.CA}}, false},
		"plaintext":           {links.Witness{}, false},
		"wrong token":         {links.Witness{TLS: links.TLS{CAFile: own.CA}, Token: links.Secret{File: wrong}}, false},
		"foreign certificate": {links.Witness{TLS: links.TLS{CAFile: own.CA, CertFile: own.Cert, KeyFile: own.Key}}, false},
		"untrusted witness":   {links.Witness{TLS: links.TLS{CAFile: trusted.CA}, Token: links.Secret{File: token}}, false},
	} {
		c.Address = addr
		config, _ := json.Marshal(c.Witness)
		if _, err := new(linker.Remotes).AskWitness(t.Context(), config, &admin.WitnessQuery{Witness: id}); (err == nil) != c.served {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// serve runs a command until stop is called, or the test ends.
func serve(t *testing.T, args ...string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if code := cli.New(strings.NewReader(""), io.Discard, t.Output()).Run(ctx, args); code != app.ExitOK {
			t.Errorf("exit status %d", code)
		}
	})
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}
