package hadoop

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestKerberosIncludes(t *testing.T) {
	const ignored = "[libdefaults]\ndefault_realm = IGNORED\n"
	dir := writeTree(t, map[string]string{
		"krb5.conf": `includedir DIR/conf.d/
includedir DIR/absent.d
[libdefaults]
  default_realm = LATER
include extra
  udp_preference_limit = 1 # still in libdefaults
  dns_canonicalize_hostname = fallback
  default_tkt_enctypes = aes256-cts,aes128-cts
  A = {
    forwardable = true
  }
[realms]
  A = {
    kdc = second
    auth_to_local_names = {
      kdc = nobody
    }
    auth_to_local = RULE:[1:$1](^a{2}$)s/a/b/
  }
[appdefaults]
  anything goes
`,
		"conf.d/.hidden.conf": ignored, "conf.d/0.rpmsave": ignored, "conf.d/0~": ignored, "conf.d/0/file": ignored,
		"conf.d/10-site":   "[libdefaults]\r\ndefault_realm = A\r\nrdns = off\r\n[realms]\r\nA =\r\n{\r\nkdc = first:750\r\n}*\r\n",
		"conf.d/20.b.conf": "[libdefaults]\ndefault_realm = B\n[realms]\nB = {\nkdc = b\n}\n",
		"extra":            "[domain_realm]\n.example.com = A\n",
		"last":             "[domain_realm]\n.example.com = B\n.example.org = B\n",
	})
	c, err := loadKerberosConfig(strings.ReplaceAll("DIR/absent:DIR/krb5.conf:DIR/last", "DIR", dir))
	if err != nil {
		t.Fatal(err)
	}
	if d := c.LibDefaults; d.DefaultRealm != "A" || d.UDPPreferenceLimit != 1 || d.RDNS || d.Forwardable ||
		len(d.DefaultTktEnctypeIDs) != 2 {
		t.Errorf("libdefaults: %+v", d)
	}
	if len(c.Realms) != 2 || !slices.Equal(c.Realms[0].KDC, []string{"first:750", "second:88"}) {
		t.Errorf("realms: %+v", c.Realms)
	}
	if c.ResolveRealm("a.example.com") != "A" || c.ResolveRealm("a.example.org") != "B" {
		t.Errorf("domains: %v", c.DomainRealm)
	}
}

func TestBadKerberosConfig(t *testing.T) {
	for text, want := range map[string]string{
		"\ninclude absent":               "krb5.conf:2: stat ",
		"includedir .":                   "krb5.conf includes itself",
		"module lib.so:x":                "modules are not supported",
		"[realms]\n}":                    "krb5.conf:2: want NAME = VALUE",
		"[realms]\nA = { kdc = a }":      "krb5.conf:2: want REALM = {",
		"[libdefaults]\n\nrdns = rather": "krb5.conf:3: ",
	} {
		_, err := loadKerberosConfig(filepath.Join(writeTree(t, map[string]string{"krb5.conf": text}), "krb5.conf"))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
