package cli_test

import (
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/clitest"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/security"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

func TestRevocationsNameLinkedClusters(t *testing.T) {
	token := access.Token{SHA256: access.Hash("secret"), Principal: "leaver"}
	policy := func(table string) access.Policy {
		return access.Policy{Grants: []access.Grant{{Principal: "leaver", Role: access.Read, Table: table}}, Tokens: []access.Token{token}}
	}
	link := func(table, remote, copied string) admin.Link {
		return admin.Link{LinkPart: admin.LinkPart{Table: table, Remote: remote, RemoteTable: copied}}
	}
	for line, through := range map[string]string{
		"revoke leaver --all":                     "the grant of read on third to leaver, 1 token",
		"revoke leaver --all --dry-run":           "the grant of read on third to leaver, 1 token",
		"revoke leaver --role read --table users": "the grant of read on third to leaver",
		"revoke leaver --serial ab":               "certificate ab",
		"token revoke " + token.ID():              "token " + token.ID(),
	} {
		sites := clitest.NewSites("first", "clean", "behind", "down", "unlinked")
		sites["first"].LinkList = []admin.Link{link("users", "clean", "second"), link("users", "down", "")}
		sites["clean"].LinkList = []admin.Link{link("second", "first", "users"), link("second", "behind", "third")}
		sites["first"].Access, sites["behind"].Access, sites["unlinked"].Access = policy("users"), policy("third"), policy("users")
		sites["clean"].Access.Revoked = []access.Certificate{{Serial: "ab", Principal: "leaver"}}
		delete(sites, "down")
		got := sites.Run("first", security.Command, "security "+line)
		if got.Code != app.ExitOK || strings.Count(got.Stderr, "linked cluster") != 2 ||
			!strings.Contains(got.Stderr, "cluster behind, through "+through+": revoke it there too, with --meta behind:1") ||
			!strings.Contains(got.Stderr, "cluster down, which cannot be asked") {
			t.Errorf("%s: %+v", line, got)
		}
	}
}

func TestDryRunLooksBeyondThePair(t *testing.T) {
	sites := clitest.NewSites("writer", "standby", "third")
	for site, remote := range map[string]string{"writer": "standby", "standby": "third", "third": "standby"} {
		sites[site].LinkList = []admin.Link{{LinkPart: admin.LinkPart{Table: "users", Remote: remote}}}
		sites[site].Access.Grants = []access.Grant{{Principal: "leaver", Role: access.Read, Table: "users"}}
	}
	sites["writer"].ClusterInfo.ClusterVersion = metaapi.Version4
	sites["writer"].Paired = &admin.Pair{PairPart: admin.PairPart{Site: "writer", Remote: "standby"}}
	got := sites.Run("writer", security.Command, "security revoke leaver --all --dry-run")
	if got.Code != app.ExitOK || strings.Count(got.Stderr, "linked cluster") != 1 || !strings.Contains(got.Stderr, "still has access at linked cluster third") {
		t.Errorf("%+v", got)
	}
}
