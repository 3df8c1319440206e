package app

import "testing"

func TestEnvsAcceptTimes(t *testing.T) {
	const once = "manual_compact.once.trigger_time"
	for _, c := range []struct{ name, value, want string }{
		{"default_ttl", "7d", "604800"}, {"default_ttl", "60", "60"}, {"default_ttl", "1.5s", ""},
		{once, "2026-12-25 06:59:19+00", "1798181959"}, {once, "0", "0"}, {once, "2h", ""},
		{"business.info", "7d", "7d"},
	} {
		got, err := ParseEnvs([]string{c.name + "=" + c.value})
		if got[c.name] != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%s=%s: got %v, %v; want %q", c.name, c.value, got, err, c.want)
		}
	}
}
