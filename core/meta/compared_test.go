package meta

import (
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

func TestGoldenComparedPartition(t *testing.T) {
	const record = `"compared":{"equal_unix":1800000000,"differed":true,"disputed":true,"job":"a","found":"b",` +
		`"cursor":{"epoch":2,"conf_index":9,"from":"AAFr","job":"c"}}`
	p, err := decodeRow[partition]([]byte(`{"v":1,"row":{` + record + `}}`))
	if err != nil || !strings.Contains(string(encodeRow(p)), record) {
		t.Fatalf("%s, %v", encodeRow(p), err)
	}
	if row := string(encodeRow(partition{})); strings.Contains(row, "compared") {
		t.Fatalf("before any comparison: %s", row)
	}
	p.Compared.Differed = false
	for after, due := range map[time.Duration]bool{time.Minute: false, -time.Minute: false, time.Hour: true, -time.Hour: true} {
		if p.Compared.Due(time.Unix(1800000000, 0).Add(after), 0, time.Hour) != due {
			t.Errorf("after %s: want due = %v", after, due)
		}
	}
}

func TestComparisonsWaitForTheUpgrade(t *testing.T) {
	c, _ := oldCluster(t)
	if why := c.leader().lead.comparisonWaits(&partition{}); !strings.Contains(why, "cluster version 4") {
		t.Fatalf("waits for %q", why)
	}
}

func TestHealthWarnsOfAnOverdueComparison(t *testing.T) {
	const day = 24 * time.Hour
	c := newFakeCluster(t, 1, 3)
	c.step(3 * time.Second)
	for _, test := range []struct {
		every, age time.Duration
		replicas   int32
		warns      bool
	}{{day, 2 * day, 3, true}, {day, day, 3, false}, {0, 2 * day, 3, false}, {day, 2 * day, 1, false}, {time.Second, time.Minute, 3, false}} {
		s := c.leader()
		s.opts.CompareEvery = test.every
		table := &metaapi.Table{ReplicaCount: test.replicas, CreateUnix: c.now.Add(-test.age).Unix()}
		h := health.Judge(admin.Info{}, nil, []admin.Partition{{Table: "t", CompareOverdue: s.lead.comparisonOverdue(table, &partition{})}})
		if strings.Contains(strings.Join(h.Warnings, ""), "table verify t,") != test.warns {
			t.Errorf("%+v: warnings %q", test, h.Warnings)
		}
	}
}
