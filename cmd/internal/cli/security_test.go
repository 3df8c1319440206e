package cli_test

import (
	"os"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

func TestCommands(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("PEGASUS_CLIENT_CONTEXTS_FILE", "contexts.yaml")
	const credentials = " --ca s/admin/ca.crt --cert s/admin/admin.crt --key s/admin/admin.key"
	f := clitest.NewFake()
	for _, v := range []struct {
		line string
		code int
		want string
	}{
		{"security init s --hosts 0.0.0.0", app.ExitUsage, "wildcard"},
		{"security init s --storage /backups", app.ExitUsage, "not a storage URL"},
		{"security init s --dry-run", app.ExitOK, "would"},
		{"security init s --hosts 127.0.0.1,127.0.0.1,127.0.0.2,127.0.0.3", app.ExitOK, "pegasus context set local"},
		{"config lint s/node2/node.yaml", app.ExitOK, ""},
		{"config lint s/node4/node.yaml", app.ExitOK, ""},
		{"security init s", app.ExitPrecondition, "not an empty directory"},
		{"security init again --config s/node1/node.yaml", app.ExitPrecondition, "secured already"},
		{"security cert alice --dir s", app.ExitOK, "client certificate"},
		{"security cert alice --dir s", app.ExitPrecondition, "--replace"},
		{"security cert admin --dir s --out s/ca/client-ca --replace", app.ExitPrecondition, "is a CA certificate"},
		{"security cert node1 --dir s --out s/node1/node --replace", app.ExitPrecondition, "is a node certificate"},
		{"security token create shop alice.key --replace", app.ExitPrecondition, "other than a token"},
		{"security grant ops --role monitor,read --table users --dry-run", app.ExitOK, "monitor to ops, read on users to ops"},
		{"security cert bob --dir s/node1", app.ExitPrecondition, "client-ca"},

		{"context set east" + credentials, app.ExitUsage, "--meta is missing"},
		{"context set east --meta 127.0.0.1:1 --cert alice.crt --key s/admin/admin.key", app.ExitPrecondition, "does not match"},
		{"context set east --meta 127.0.0.1:1 --use" + credentials, app.ExitOK, ""},
		{"context use west", app.ExitPrecondition, "only [east]"},
		{"table ls --context west", app.ExitUsage, "only [east]"},
		{"context set shop --sites east,west", app.ExitPrecondition, `its site "west"`},
		{"context set shop --sites east --meta 127.0.0.1:1", app.ExitUsage, "--sites excludes"},
		{"context set north --meta 127.0.0.1:2", app.ExitOK, ""},
		{"context set shop --sites east,north", app.ExitOK, ""},
		{"context ls", app.ExitOK, "sites east,north"},
		{"router --context east --dry-run", app.ExitUsage, "a context of several sites"},
		{"router --context shop --dry-run", app.ExitOK, "to 2 sites"},
		{"context ls", app.ExitOK, "admin.crt"},

		{"security grant shop --role read", app.ExitUsage, "needs a table"},
		{"security grant shop --role read,write --table users,usres", app.ExitOK, "no table matches usres"},
		{"security revoke shop --role read --table user", app.ExitPrecondition, "nothing was revoked"},
		{"security revoke shop --role read --table user", app.ExitPrecondition, "only the other site knows"},
		{"security revoke shpo --all", app.ExitPrecondition, "no grants and no tokens"},
		{"security token create shop missing/shop.token", app.ExitPrecondition, "cannot write"},
		{"security token create shop shop.token --valid 2d", app.ExitOK, "shop"},
		{"security token create shop shop.token", app.ExitPrecondition, "--replace"},
		{"security token add shop alice.key", app.ExitPrecondition, "one token"},
		{"security token add other shop.token", app.ExitPrecondition, "already belongs to shop"},
		{"security token revoke 123", app.ExitPrecondition, "no token"},
		{"security revoke shop --all", app.ExitOK, "4 grants and 1 token of"},
		{"security grants", app.ExitOK, "no grants"},
	} {
		if got := clitest.Run(t, f, "", v.line); got.Code != v.code || !strings.Contains(got.Stdout+got.Stderr, v.want) ||
			strings.Contains(got.Stdout+got.Stderr, "pgt_") {
			t.Errorf("%s: %+v, want %d and %q", v.line, got, v.code, v.want)
		}
	}
	revoked, _ := os.ReadFile("shop.token")
	clitest.Answer(f, admin.PolicyRoute, func(routes.Request, routes.None) (access.Policy, error) {
		return access.Policy{RevokedTokens: []string{access.Token{SHA256: access.Hash(strings.TrimSpace(string(revoked)))}.ID()}}, nil
	})
	if got := clitest.Run(t, f, "", "security token add shop shop.token"); got.Code != app.ExitOK || !strings.Contains(got.Stderr, "was revoked") {
		t.Errorf("a revoked token is added again: %+v", got)
	}
	for _, file := range []string{"s/ca/ca.key", "s/node1/node.key", "s/admin/admin.key", "alice.key", "shop.token"} {
		if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", file, info, err)
		}
	}
	if secret, _ := os.ReadFile("shop.token"); !access.IsSecret(strings.TrimSpace(string(secret))) {
		t.Errorf("the token file holds %q", secret)
	}
}

func TestCredentialsStayWithTheirCluster(t *testing.T) {
	a := &app.App{Client: config.ClientKeys{Meta: []string{"e:1"}, CAFile: "ca", TokenFile: "east"}}
	a.Contexts.Contexts = map[string]config.Context{"west": {Meta: []string{"w:1"}, TokenFile: "west"}}
	for _, v := range [][3]string{{"east", "e:1", "east"}, {"west", "other:1", "west"}, {"alias", "w:1", "west"}, {"north", "n:1", ""}} {
		if got := a.KeysFor(v[0], []string{v[1]}); got.TokenFile != v[2] || got.Meta[0] != v[1] {
			t.Errorf("%v: %+v", v, got)
		}
	}
}
