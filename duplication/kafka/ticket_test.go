package kafka

import (
	"testing"

	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// Distributions ship files with includes and Kerberos 4 settings.
func TestKrb5ConfOfADistribution(t *testing.T) {
	conf := testenv.TempFile(t, "file", `includedir /etc/krb5.conf.d/
[libdefaults]
	default_realm = EXAMPLE.COM
[realms]
	EXAMPLE.COM = {
		kdc = kdc.example.com
		v4_instance_convert = {
			a = b
		}
	}
`)
	c, err := kerberosClient(links.SASL{Principal: "pegasus", Krb5ConfFile: conf, KeytabFile: testenv.TempFile(t, "file", "\x05\x02\x00\x00\x00\x00")})
	if err != nil || c.Credentials.Realm() != "EXAMPLE.COM" || len(c.Config.Realms) != 1 {
		t.Fatalf("got %v, %v", c, err)
	}
}
