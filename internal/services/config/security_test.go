package config

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

func securedServer() Server {
	s := DefaultServer()
	s.Cluster.Name, s.Node.ID, s.Node.DataDir = "007", 1, `/data/a "b" #c\ü`
	s.Meta.Members = []Member{{ID: 1, Client: s.Listen.Meta, Peer: s.Listen.Peer}}
	s.TLS = TLS{CertFile: "c", KeyFile: "k", CAFile: "a", ClientCAFile: "b", Required: true}
	s.Security.Mode, s.Security.Admins, s.HTTP.Pprof, s.Storage.CacheBytes = ModeEnforce, []string{"admin", "yes"}, false, 1<<30
	return s
}

func TestMarshalIsReadBack(t *testing.T) {
	file, got := filepath.Join(t.TempDir(), "node.yaml"), DefaultServer()
	if err := os.WriteFile(file, Marshal(securedServer(), DefaultServer()), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(&got, file, nil); err != nil || !reflect.DeepEqual(got, securedServer()) || got.Validate() != nil {
		t.Errorf("%+v: %v, %v", got, err, got.Validate())
	}
}

func TestUnsafeSecuritySettings(t *testing.T) {
	for want, edit := range map[string]func(*Server){
		"security.mode: needs tls":          func(s *Server) { s.TLS = TLS{} },
		"tls.allow_plaintext_peers: lets":   func(s *Server) { s.TLS.AllowPlaintextPeers = true },
		"security.admins: ":                 func(s *Server) { s.Security.Admins = nil },
		"export.certificate_names: cannot":  func(s *Server) { s.Export.CertificateNames = []string{"x"} },
		"tls.plaintext_networks: ":          func(s *Server) { s.TLS.PlaintextNetworks = []string{"10.0.0.1"} },
		"security.storage_urls: ":           func(s *Server) { s.Security.StorageURLs = []string{"/backups"} },
		"security.secret_files: ":           func(s *Server) { s.Security.SecretFiles = []string{"/etc/*.token"} },
		`security.mode: "on" is not one of`: func(s *Server) { s.Security.Mode = "on" },
	} {
		s := securedServer()
		if edit(&s); !strings.Contains(fmt.Sprint(s.Validate()), want) {
			t.Errorf("%v, want %q", s.Validate(), want)
		}
	}
}

func TestExposures(t *testing.T) {
	open, secured := DefaultServer(), securedServer()
	if found := open.Exposures(); len(found) != 0 {
		t.Errorf("on loopback: %v", found)
	}
	open.Listen = Listen{Meta: ":1", Data: "db1:2", Peer: "10.0.0.1:3"}
	secured.Listen = open.Listen
	if found := fmt.Sprint(open.Exposures()); !strings.Contains(found, "listen.meta or listen.data") || !strings.Contains(found, "listen.peer") {
		t.Error(found)
	}
	if found := secured.Exposures(); len(found) != 0 {
		t.Errorf("secured: %v", found)
	}
	if secured.Security.Mode = ModeLog; len(secured.Exposures()) != 1 {
		t.Errorf("in log mode: %v", secured.Exposures())
	}
}

func TestWhichContextApplies(t *testing.T) {
	all := Contexts{Current: "east", Contexts: map[string]Context{
		"east": {Meta: []string{"e:1"}, TokenFile: "east"}, "west": {Meta: []string{"w:1", "w:2"}, CertFile: "west"},
	}}
	const flag, env, file = "flag --x", "env X", "client.yaml:1"
	for _, v := range []struct {
		keys    ClientKeys
		origins Origins
		want    string
	}{
		{ClientKeys{}, Origins{}, "[e:1] east"},
		{ClientKeys{Context: "west"}, Origins{"client.context": flag}, "[w:1 w:2] west"},
		{ClientKeys{Meta: []string{"w:2"}}, Origins{"client.meta": flag}, "[w:2] west"},
		{ClientKeys{Meta: []string{"x:1"}}, Origins{"client.meta": flag}, "[x:1] "},
		{ClientKeys{Context: "west", Meta: []string{"e:1"}}, Origins{"client.context": flag, "client.meta": env}, "[w:1 w:2] west"},
		{ClientKeys{Context: "west", TokenFile: "own"}, Origins{"client.context": flag, "client.token_file": file}, "[w:1 w:2] west"},
		{ClientKeys{Context: "west", TokenFile: "own"}, Origins{"client.context": env, "client.token_file": env}, "[w:1 w:2] own"},
		{ClientKeys{Meta: []string{"f:1"}, TokenFile: "own"}, Origins{"client.meta": file, "client.token_file": file}, "[f:1] own"},
		{ClientKeys{Context: "north"}, Origins{"client.context": flag}, `there is no context "north", only [east west]`},
		{ClientKeys{}, Origins{"client.context": flag}, "--context has an empty value"},
	} {
		k, err := v.keys.Resolve(all, v.origins)
		if got := fmt.Sprint(k.Meta, " ", k.TokenFile+k.CertFile); err == nil && got != v.want || err != nil && !strings.HasPrefix(err.Error(), v.want) {
			t.Errorf("%+v from %v: %s, %v; want %s", v.keys, v.origins, got, err, v.want)
		}
	}
}

func TestANamedFileKeepsItsCluster(t *testing.T) {
	t.Setenv(EnvClientFile, "staging.yaml")
	all := Contexts{Current: "prod", Contexts: map[string]Context{"prod": {Meta: []string{"p:1"}, TokenFile: "prod"}}}
	if k, err := (ClientKeys{Meta: []string{"s:1"}}).Resolve(all, Origins{"client.meta": "staging.yaml:2"}); err != nil || k.Meta[0] != "s:1" || k.Secured() {
		t.Errorf("%+v: %v", k, err)
	}
}

func FuzzContexts(f *testing.F) {
	f.Add("current: a\ncontexts:\n  a: {meta: [\"h:1\"], ca_file: ca.crt}\n")
	file := filepath.Join(f.TempDir(), "contexts.yaml")
	f.Fuzz(func(t *testing.T, text string) {
		testenv.WriteFile(t, file, text)
		if c, err := ReadContexts(file); c.Contexts == nil || err != nil && !strings.Contains(err.Error(), file) {
			t.Errorf("%v: %v", c, err)
		}
	})
}
