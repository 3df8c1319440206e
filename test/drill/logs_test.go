package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func wantError(t *testing.T, name string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got %v, want %q", name, err, want)
	}
}

func TestPlantedSecretsAreFound(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) string {
		file := filepath.Join(dir, name)
		testenv.WriteFile(t, file, text)
		return file
	}
	ca, err := pki.NewAuthority("drill", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	token, key := access.NewSecret(), string(ca.PEM().Key)
	known := secrets{"hunter2": "the password"}
	if err := known.addFiles(write("a.token", token+"\n"), write("a.key", key)); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ planted, want string }{
		"a token's id":      {access.Token{SHA256: access.Hash(token)}.ID(), ""},
		"a certificate":     {string(ca.PEM().Cert), ""},
		"a token":           {"Bearer " + token, "a.token"},
		"a password":        {"hunter2", "log:2 reveals the password"},
		"a key":             {key, "a.key"},
		"one line of a key": {strings.Split(key, "\n")[2], "a.key"},
	} {
		wantError(t, name, known.checkFile(write("log", fmt.Sprintf("started\nerr=%q\n", c.planted))), c.want)
	}
}

func TestPlantedDenialsAreFound(t *testing.T) {
	now := time.Now()
	provoked := []refusal{{site: "east", detail: "revoked", from: now}}
	denial := func(site, detail string, after time.Duration) auditLine {
		return auditLine{Time: now.Add(after), Result: denied, Detail: detail, site: site}
	}
	expected := denial("east", "it is revoked", time.Second)
	ofPeer := func(after time.Duration) auditLine {
		return auditLine{Time: now.Add(after), Who: peerName, Result: denied, site: "east"}
	}
	for name, c := range map[string]struct {
		lines []auditLine
		want  string
	}{
		"no fault":       {[]auditLine{expected, {Result: "ok"}}, ""},
		"not audited":    {nil, "lacks a denial"},
		"a missing role": {[]auditLine{expected, denial("east", "lacks the role", 0)}, "unexpected"},
		"the other site": {[]auditLine{expected, denial("west", "it is revoked", 0)}, "unexpected"},
		"too early":      {[]auditLine{expected, denial("east", "it is revoked", -time.Minute)}, "unexpected"},
		"an early peer":  {[]auditLine{expected, ofPeer(0)}, ""},
		"a linked peer":  {[]auditLine{expected, ofPeer(time.Hour)}, "unexpected"},
	} {
		_, err := checkDenials(c.lines, provoked, []period{{now.Add(-time.Second), now.Add(time.Second)}})
		wantError(t, name, err, c.want)
	}
}
