package links_test

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

// Each cluster that a file names has its part, and the parts fit together: what one publishes the other receives.
func TestParts(t *testing.T) {
	f, err := parse(t, clusters+kafka+`  - {name: side, brokers: ["s:9092"]}
links:
  - {name: one, table: users, from: paris, to: rome, kafka: main, hash_key_prefixes: [us-, eu-], retain_bytes: 2GiB}
  - {name: fan, table: users, from: paris, to: oslo, kafka: main, hash_key_prefixes: [eu-, us-], fence: strict, fence_timeout: 20s}
  - {name: two, table: events, remote_table: happenings, from: rome, to: paris, kafka: main, reverse_kafka: side, direction: both}
`)
	if err != nil {
		t.Fatal(err)
	}
	paris, rome, oslo := f.Parts("paris"), f.Parts("rome"), f.Parts("oslo")
	if len(paris) != 3 || len(rome) != 2 || len(oslo) != 1 || len(f.Parts("nowhere")) != 0 {
		t.Fatalf("%d %d %d parts", len(paris), len(rome), len(oslo))
	}
	one := paris[0]
	if one.Table != "users" || one.Remote.Name != "rome" || one.Receive != nil || one.ReadOnly != "" || one.Publish.Stream != "kafka/main/pegasus.paris.users" ||
		one.Publish.Carries != "eu-\x00us-" || one.Publish.RetainBytes != 2<<30 || one.Publish.RetainTime != 24*time.Hour || one.Publish.Config.LingerMS != 20 {
		t.Errorf("%+v %+v", one, one.Publish)
	}
	if fan := paris[1].Publish; fan.Stream != one.Publish.Stream || fan.Carries != one.Publish.Carries || !reflect.DeepEqual(fan.Config, one.Publish.Config) {
		t.Errorf("the same stream for two links: %+v and %+v", fan, one.Publish)
	}
	target := rome[0]
	if target.Publish != nil || !strings.Contains(target.ReadOnly, "link one") || target.Receive.Topic != one.Publish.Config.Topic ||
		!reflect.DeepEqual(target.Receive.Kafka, one.Publish.Config.Kafka) || target.Receive.Source.ID != 1 || target.Receive.SourceTable != "users" || target.Receive.Both {
		t.Errorf("%+v %+v", target, target.Receive)
	}
	if one.RoleTime != 0 || paris[1].RoleTime != 20*time.Second || oslo[0].RoleTime != 20*time.Second {
		t.Errorf("%s %s %s", one.RoleTime, paris[1].RoleTime, oslo[0].RoleTime)
	}
	there, back := rome[1], paris[2]
	if there.Table != "events" || back.Table != "happenings" || there.ReadOnly+back.ReadOnly != "" || there.RemoteTable != "happenings" {
		t.Errorf("%+v %+v", there, back)
	}
	if there.Publish.Config.Topic != back.Receive.Topic || back.Publish.Config.Topic != there.Receive.Topic || back.Publish.Config.Kafka.Name != "side" ||
		there.Receive.Kafka.Name != "side" || there.Receive.SourceTable != "happenings" || back.Receive.SourceTable != "events" || !back.Receive.Both {
		t.Errorf("%+v %+v", there, back)
	}
	spec, err := f.Links[2].Spec()
	if err != nil || !strings.Contains(string(spec), `"retain_bytes":"10GiB"`) || !strings.Contains(string(spec), `"linger":"20ms"`) {
		t.Errorf("%s %v", spec, err)
	}
	if c := f.Cluster(2); c == nil || c.Name != "rome" || f.Cluster(9) != nil {
		t.Errorf("%+v", c)
	}
}

// Links that share a topic have it published once, so they cannot want different batches.
func TestSharedTopic(t *testing.T) {
	_, err := parse(t, clusters+kafka+`
links:
  - {name: one, table: users, from: paris, to: rome, kafka: main}
  - {name: fan, table: users, from: paris, to: oslo, kafka: main, linger: 7ms}
`)
	if err == nil || !strings.Contains(err.Error(), "published with other settings for link one") {
		t.Error(err)
	}
}
