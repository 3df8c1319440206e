package hadoop

import (
	"strings"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/keytab"
)

func TestHostInPrincipals(t *testing.T) {
	for pattern, want := range map[string]string{"nn/_HOST": "nn/h.example", "nn/_HOST@R": "nn/h.example", "nn/other": "nn/other"} {
		if got := ServicePrincipal(pattern, "H.Example:1"); got != want {
			t.Errorf("%s: got %s, want %s", pattern, got, want)
		}
	}
	table := keytab.New()
	if err := table.AddEntry("pegasus/db1.example.com", "R", "secret", time.Now(), 1, etypeID.AES128_CTS_HMAC_SHA1_96); err != nil {
		t.Fatal(err)
	}
	hosts := func() []string { return []string{"alias.example.com", "DB1.Example.com", "db1"} }
	for name, want := range map[string]string{
		"pegasus/_HOST": "pegasus/db1.example.com", "pegasus/Other": "pegasus/Other", "pegasus": "pegasus", "_HOST": "_HOST",
	} {
		if got, err := clientPrincipal(name, table, hosts); got != want || err != nil {
			t.Errorf("%s: got %s, %v; want %s", name, got, err, want)
		}
	}
	if _, err := clientPrincipal("backup/_HOST", table, hosts); err == nil || !strings.Contains(err.Error(), "backup/db1.example.com") {
		t.Errorf("a principal that the keytab lacks: %v", err)
	}
}
