package links_test

import (
	"strings"
	"testing"
	"time"
)

func TestWitnessKeys(t *testing.T) {
	const strict = ", direction: standby, fence: strict, witness: third"
	file := func(witness string, links ...string) string {
		text := clusters + kafka + "witnesses: [{name: third, address: \"w:34900\"" + witness + "}]\nlinks:\n"
		for _, keys := range links {
			text += "  - {from: paris, kafka: main, " + keys + "}\n"
		}
		return text
	}
	const users = "name: users, table: users, to: rome"
	if f, err := parse(t, file("", users+strict)); err != nil || f.Links[0].MaxLoss != 30*time.Second || f.Witness(&f.Links[0]).Address != "w:34900" {
		t.Errorf("%+v, %v", f, err)
	}
	for want, text := range map[string]string{
		"needs fence: strict":          file("", users+", witness: third"),
		"needs a witness":              file("", users+", max_loss: 1m"),
		"thrid":                        file("", users+", fence: strict, witness: thrid"),
		"set at least 15s":             file("", users+strict+", max_loss: 10s"),
		"excludes hash_key_prefixes":   file("", users+strict+", hash_key_prefixes: [a]"),
		"ca_file is required":          file(", token: {env: T}", users+strict),
		"use letters":                  file("", users+", group: a b"),
		"could not fail over together": file("", users+strict+", group: g", "name: more, table: more, to: rome, group: g"),
		"two standbys":                 file("", users+strict, "name: second, table: users, to: oslo"+strict),
	} {
		if _, err := parse(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q: %v", want, err)
		}
	}
}
