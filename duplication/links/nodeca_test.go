package links_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/certs"
)

func TestInlineCAs(t *testing.T) {
	paris, rome := certs.Node(t, "paris").CAs().PEM(), certs.Node(t, "rome").CAs().PEM()
	inline := func(text string) string { return fmt.Sprintf(", node_ca: %q", text) }
	file := func(ofParis, ofRome, ofWitness string) string {
		return fmt.Sprintf(`clusters: [{name: paris, id: 1, meta: ["p:1"]%s}, {name: rome, id: 2, meta: ["r:1"]%s}]
witnesses: [{name: third, address: "w:1", ca: %q%s}]
links: [{name: users, table: users, from: paris, to: rome, kafka: main, fence: strict, witness: third}]
%s`, ofParis, ofRome, paris, ofWitness, kafka)
	}
	f, err := parse(t, file(inline("a comment\n"+paris), inline(rome), ""))
	testenv.Must(t, err)
	if source := f.Parts("rome")[0].Receive.Source; f.Clusters[0].NodeCA != paris || source.NodeCA != "" || !source.Secured {
		t.Errorf("the entry is %+v, and each table gets %+v", f.Clusters[0], source)
	}
	for want, text := range map[string]string{
		"are admins of the other": file(inline(paris), inline(rome+paris), ""),
		"is not PEM":              file(inline("ca.crt"), inline(rome), ""),
		"incomplete or damaged":   file(inline(paris[:200]), inline(rome), ""),
		"contains a private key":  file(inline(paris+"-----BEGIN PRIVATE KEY-----"), inline(rome), ""),
		"remove token":            file(inline(paris)+", token: {env: T}", inline(rome), ""),
		"give both a node_ca":     file(inline(paris), ", secured: true, tls: {ca_file: c}, token: {env: T}", ""),
		"by their node_ca":        file("", "", ""),
		"remove tls and token":    file(inline(paris), inline(rome), ", token: {env: T}"),
	} {
		if _, err := parse(t, text); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("want %q: %v", want, err)
		}
	}
}
