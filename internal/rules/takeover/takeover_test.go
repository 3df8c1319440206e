package takeover

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

func TestEveryKeyIsClassified(t *testing.T) {
	var keys []string
	for _, f := range config.Fields(config.Server{}) {
		keys = append(keys, f.Key)
		if classes := Classes(f.Key); len(classes) != 1 {
			t.Errorf("%s is in the classes %q: decide in keys.go whether a standby needs it", f.Key, classes)
		}
	}
	listed := slices.Concat(checkedApart, inUse, ofTheSite, slices.Collect(maps.Keys(Values(nil))))
	for _, key := range listed {
		if !slices.Contains(keys, key) {
			t.Errorf("there is no key %s", key)
		}
	}
}

func TestComparedKeysAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../../docs/design/links.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range slices.AppendSeq(slices.Clone(checkedApart), maps.Keys(Values(nil))) {
		if !strings.Contains(string(page), "`"+key+"`") {
			t.Errorf("docs/design/links.md lacks %s", key)
		}
	}
}

func siteWith(name, key string, values ...string) admin.SiteSettings {
	site := admin.SiteSettings{Cluster: name}
	for i, value := range values {
		site.Nodes = append(site.Nodes, admin.NodeSettings{Node: uint32(i + 1), Values: Values(map[string]string{key: value})})
	}
	return site
}

func severities(list []admin.Finding) (all string) {
	for _, f := range list {
		all += f.Severity
	}
	return all
}

func TestKeys(t *testing.T) {
	const risk, warning = admin.SeverityAtRisk, admin.SeverityWarning
	for _, c := range []struct{ key, writer, standby, want string }{
		{"backup.key_file", "/a", "", risk},
		{"backup.key_file", "/a", "/b", ""},
		{"backup.key_file", "", "/b", ""},
		{"security.mode", "enforce", "log", risk},
		{"security.mode", "off", "enforce", risk},
		{"tls.cert_file", "", "/b", risk},
		{"tls.allow_plaintext_peers", "false", "true", risk},
		{"tls.allow_plaintext_peers", "true", "false", ""},
		{"backup.require_authentication", "true", "false", risk},
		{"s3.encryption", "aws:kms", "default", risk},
		{"s3.encryption", "aws:kms", "AES256", ""},
		{"limits.write_request_bytes", "2MiB", "1500KiB", risk},
		{"limits.write_request_bytes", "1500KiB", "2MiB", ""},
		{"meta.replicas", "3", "1", warning},
		{"meta.drop_hold", "168h0m0s", "90m0s", warning},
		{"protocol.providers", "a=hdfs://x,b=hdfs://y", "b=s3://z,a=s3://z", ""},
		{"protocol.providers", "a=hdfs://x,b=hdfs://y", "b=hdfs://y", warning},
		{"storage.memory_bytes", "8GiB", "1GiB", ""},
	} {
		// One node at either site is enough.
		got := Compare(siteWith("paris", c.key, c.writer), siteWith("rome", c.key, c.writer, c.standby))
		if severities(got) != c.want || c.want != "" && !strings.Contains(got[0].What, "node 2 of rome") {
			t.Errorf("%s is %q and %q: got %+v, want %q", c.key, c.writer, c.standby, got, c.want)
		}
	}
}

func TestValuesRevealNoPlace(t *testing.T) {
	all := map[string]string{keyProviders: "name=hdfs://secret"}
	for _, f := range config.Fields(config.Server{}) {
		if strings.HasSuffix(f.Key, "_file") || strings.HasSuffix(f.Key, "_networks") || strings.HasPrefix(f.Key, "listen.") {
			all[f.Key] = "secret"
		}
	}
	if text := fmt.Sprint(Values(all)); strings.Contains(text, "secret") {
		t.Error(text)
	}
}

func TestClientCAs(t *testing.T) {
	type node struct{ accepts, seen string }
	site := func(name string, nodes ...node) admin.SiteSettings {
		s := admin.SiteSettings{Cluster: name}
		for i, n := range nodes {
			s.Nodes = append(s.Nodes, admin.NodeSettings{
				Node: uint32(i + 1), ClientCAs: strings.Fields(n.accepts), Certificates: map[string][]string{"shop": strings.Fields(n.seen)},
			})
		}
		return s
	}
	for name, c := range map[string]struct {
		token           bool
		writer, standby []node
		missing         string
	}{
		"no evidence":                 {false, []node{{"A", ""}}, []node{{"B", ""}}, "A"},
		"only a token":                {true, []node{{"A", ""}}, []node{{"B", ""}}, ""},
		"a token and a certificate":   {true, []node{{"A", "A"}}, []node{{"B", ""}}, "A"},
		"accepted":                    {false, []node{{"A", "A"}}, []node{{"B A", ""}}, ""},
		"one node lacks it":           {false, []node{{"A", "A"}}, []node{{"B A", "A"}, {"B", ""}}, "A"},
		"after a switchover":          {false, []node{{"B A", "A"}}, []node{{"A", ""}}, ""},
		"a certificate for each site": {false, []node{{"A", "A"}}, []node{{"B", "B"}}, "A"},
		"a new CA is in use":          {false, []node{{"A C", "A C"}}, []node{{"B A", "A"}}, "C"},
		"the old CA is gone":          {false, []node{{"C", "A C"}}, []node{{"B A", "A"}}, "C"},
		"a new CA is unused":          {false, []node{{"A C", "A"}}, []node{{"B A", ""}}, ""},
	} {
		writer := site("paris", c.writer...)
		writer.Applications = map[string]bool{"shop": c.token}
		got := Compare(writer, site("rome", c.standby...))
		if c.missing == "" && len(got) > 0 || c.missing != "" && (len(got) != 1 || !strings.Contains(got[0].What, "the CA "+c.missing+",")) {
			t.Errorf("%s: got %+v, want %q", name, got, c.missing)
		}
	}
}

func TestApplications(t *testing.T) {
	policy := &access.Snapshot{Policy: access.Policy{
		Grants: []access.Grant{
			{Principal: "shop", Role: access.Write, Table: "t"}, {Principal: "web", Role: access.Read, Table: "*"},
			{Principal: "other", Role: access.Write, Table: "u"}, {Principal: "prometheus", Role: access.Monitor},
			{Principal: "10.0.0.0/8", Role: access.Write, Table: "t"}, {Principal: "hive@REALM", Role: access.Read, Table: "t"},
		},
		Tokens: []access.Token{{Principal: "web"}, {Principal: "shop", ExpiresUnix: 1}},
	}}
	got := Applications(policy, []string{"t"}, siteWith("paris", keyKeytab, "/keytab").Nodes, time.Now())
	if want := map[string]bool{"shop": false, "web": true}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestReplicasMirrorsAndOlderNodes(t *testing.T) {
	writer, standby := siteWith("paris", keyReplicas, "3"), siteWith("rome", keyReplicas, "1")
	writer.Replicas, standby.Replicas = map[string]int{"plain": 3, "precious": 5}, map[string]int{"plain": 1, "precious": 1}
	writer.Partitions, standby.Partitions = map[string]int{"split": 8, "odd": 6, "new": 4}, map[string]int{"split": 2, "odd": 4}
	writer.Mirrors, standby.Older = 1, []uint32{2}
	var got []string
	for _, f := range Compare(writer, standby) {
		got = append(got, f.Code+" "+f.Subject)
	}
	want := []string{"standby-uncompared cluster rome", "standby-settings meta.replicas", "standby-replicas table precious",
		"standby-partitions table split", "standby-mirrors "}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAStandbyThatDoesNotServeIsOneFinding(t *testing.T) {
	writer, standby := siteWith("paris", "", ""), siteWith("rome", "", "")
	writer.Stoppages = []admin.Finding{{What: "table t is unavailable"}}
	if got := Compare(writer, standby); len(got) > 0 {
		t.Errorf("the writer's outage is held against the standby: %+v", got)
	}
	standby.Stoppages = []admin.Finding{{What: "table t refuses writes", Fix: "free space"}, {What: "table u refuses writes"}}
	if got := Compare(writer, standby); len(got) != 1 || got[0].Code != CodeStopped || got[0].Fix != "at rome: free space" {
		t.Errorf("got %+v", got)
	}
	standby.Nodes = nil
	if got := Compare(writer, standby); len(got) != 2 || strings.Contains(got[1].What, "0.4.0") {
		t.Errorf("nodes that do not answer are taken for old ones: %+v", got)
	}
}
