//go:build release

package services

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"
)

// One broker with TLS and SASL: it takes and gives records by every way in, refuses a wrong password, and is back after kill -9.
func TestKafka(t *testing.T) {
	start := time.Now()
	k := RunKafka(t, KafkaOptions{Secure: true})
	t.Logf("report: one broker was ready after %v", time.Since(start).Round(100*time.Millisecond))
	ctx, cancel := context.WithTimeout(t.Context(), startLimit)
	defer cancel()
	if err := k.CreateTopic(ctx, kafka.TopicConfig{Topic: "t", NumPartitions: 3, ReplicationFactor: 1}); err != nil {
		t.Fatal(err)
	}
	if err := produce(ctx, &kafka.Client{Addr: kafka.TCP(k.Addresses...), Transport: transport(t, nil, nil), Timeout: time.Minute}, "t"); err != nil {
		t.Errorf("without TLS: %v", err)
	}

	pem, err := os.ReadFile(k.CAFile)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(pem)
	secure := &tls.Config{RootCAs: pool}
	secureClient := func(tls *tls.Config, mechanism sasl.Mechanism) *kafka.Client {
		return &kafka.Client{Addr: kafka.TCP(k.SecureAddresses...), Transport: transport(t, tls, mechanism), Timeout: time.Minute}
	}
	for name, mechanism := range mechanisms(t, ScramPassword, PlainPassword) {
		if err := produce(ctx, secureClient(secure, mechanism), "t"); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, mechanism := range mechanisms(t, "wrong", "wrong") {
		if _, err := secureClient(secure, mechanism).Metadata(ctx, &kafka.MetadataRequest{}); err == nil || !strings.Contains(err.Error(), "Authentication") {
			t.Errorf("%s with a wrong password: got %v", name, err)
		}
	}
	if _, err := secureClient(&tls.Config{}, plain.Mechanism{Username: PlainUser, Password: PlainPassword}).Metadata(ctx, &kafka.MetadataRequest{}); err == nil || !strings.Contains(err.Error(), "x509") {
		t.Errorf("unknown authority: got %v", err)
	}

	if err := k.Brokers[0].Kill(); err != nil {
		t.Fatal(err)
	}
	if err := k.Ready(ctx); err == nil || !strings.Contains(err.Error(), "broker 1 has ended") {
		t.Errorf("a Kafka that was killed: got %v", err)
	}
	start = time.Now()
	if err := k.Brokers[0].Start(); err != nil {
		t.Fatal(err)
	}
	if err := k.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	t.Logf("report: ready %v after a start that followed kill -9", time.Since(start).Round(100*time.Millisecond))
	if err := produce(ctx, &kafka.Client{Addr: kafka.TCP(k.Addresses...), Transport: transport(t, nil, nil), Timeout: time.Minute}, "t"); err != nil {
		t.Errorf("after kill -9: %v", err)
	}
}

// Three brokers: a topic with three replicas goes on without its leader.
//
//suite:soak
func TestThreeBrokers(t *testing.T) {
	start := time.Now()
	k := RunKafka(t, KafkaOptions{Brokers: 3})
	t.Logf("report: three brokers were ready after %v", time.Since(start).Round(100*time.Millisecond))
	ctx, cancel := context.WithTimeout(t.Context(), startLimit)
	defer cancel()
	if err := k.CreateTopic(ctx, kafka.TopicConfig{Topic: "t", NumPartitions: 3, ReplicationFactor: 3}); err != nil {
		t.Fatal(err)
	}
	client := &kafka.Client{Addr: kafka.TCP(k.Addresses...), Transport: transport(t, nil, nil), Timeout: 10 * time.Second}
	if err := produce(ctx, client, "t"); err != nil {
		t.Fatal(err)
	}
	meta, err := client.Metadata(ctx, &kafka.MetadataRequest{Topics: []string{"t"}})
	if err != nil {
		t.Fatal(err)
	}
	// The first producer id makes an internal topic. Whichever broker a client happens to ask, it learns that the leader answers.
	if _, err := client.InitProducerID(ctx, &kafka.InitProducerIDRequest{ProducerID: -1, ProducerEpoch: -1}); err != nil {
		t.Fatal(err)
	}
	for i, address := range k.Addresses {
		one := &kafka.Client{Addr: kafka.TCP(address), Transport: transport(t, nil, nil), Timeout: 4 * time.Second}
		limited, cancel := context.WithTimeout(ctx, time.Minute)
		if err := poll(limited, func() error { return ready(limited, one, 3) }); err != nil {
			t.Errorf("asked through broker %d: %v", i+1, err)
		}
		cancel()
	}
	leader := meta.Topics[0].Partitions[0].Leader
	if err := k.Brokers[leader.ID-1].Kill(); err != nil {
		t.Fatal(err)
	}
	start = time.Now()
	if err := k.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	t.Logf("report: every partition had a leader %v after kill -9 of one", time.Since(start).Round(100*time.Millisecond))
	// The client's own view is refreshed every MetadataTTL.
	if err := produce(ctx, client, "t"); err != nil {
		t.Errorf("with two of three brokers: %v", err)
	}
}

func mechanisms(t *testing.T, scramPassword, plainPassword string) map[string]sasl.Mechanism {
	t.Helper()
	all := map[string]sasl.Mechanism{"PLAIN": plain.Mechanism{Username: PlainUser, Password: plainPassword}}
	for _, algorithm := range []scram.Algorithm{scram.SHA256, scram.SHA512} {
		mechanism, err := scram.Mechanism(algorithm, ScramUser, scramPassword)
		if err != nil {
			t.Fatal(err)
		}
		all[algorithm.Name()] = mechanism
	}
	return all
}

func transport(t *testing.T, tls *tls.Config, mechanism sasl.Mechanism) *kafka.Transport {
	transport := &kafka.Transport{MetadataTTL: 200 * time.Millisecond, TLS: tls, SASL: mechanism}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// produce is produceOnce as soon as the client has found the brokers, which takes longer than it waits where they are busy.
func produce(ctx context.Context, client *kafka.Client, topic string) error {
	return poll(ctx, func() error { return produceOnce(ctx, client, topic) })
}

// produceOnce writes one record to each of three partitions and reads the last one of each back.
func produceOnce(ctx context.Context, client *kafka.Client, topic string) error {
	if _, err := client.Metadata(ctx, &kafka.MetadataRequest{}); err != nil {
		return err
	}
	for partition := range 3 {
		value := fmt.Sprintf("value %d", time.Now().UnixNano())
		written, err := client.Produce(ctx, &kafka.ProduceRequest{
			Topic: topic, Partition: partition, RequiredAcks: kafka.RequireAll, Records: kafka.NewRecordReader(kafka.Record{Value: kafka.NewBytes([]byte(value))}),
		})
		if err != nil {
			return err
		}
		if written.Error != nil {
			return written.Error
		}
		fetched, err := client.Fetch(ctx, &kafka.FetchRequest{Topic: topic, Partition: partition, Offset: written.BaseOffset, MinBytes: 1, MaxBytes: 1 << 20, MaxWait: time.Second})
		if err != nil {
			return err
		}
		if fetched.Error != nil {
			return fetched.Error
		}
		record, err := fetched.Records.ReadRecord()
		if err != nil {
			return err
		}
		got, err := kafka.ReadAll(record.Value)
		if err != nil {
			return err
		}
		if string(got) != value {
			return fmt.Errorf("partition %d, offset %d: read %q, wrote %q", partition, written.BaseOffset, got, value)
		}
	}
	return nil
}
